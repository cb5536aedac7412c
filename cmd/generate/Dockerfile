FROM scratch
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/
ENV HOME=/home/nonroot G2G_DIR=/home/nonroot/g2g
USER 65532:65532
# WORKDIR creates a directory for that user. Podman needs the COPY between them to create both.
WORKDIR /tmp
COPY --chmod=755 g2g /g2g
WORKDIR /home/nonroot
VOLUME /home/nonroot
EXPOSE 7401 7402
ENTRYPOINT ["/g2g"]
CMD ["serve"]
