services:
  g2g:
    image: IMAGE
    network_mode: host
    restart: unless-stopped
    stop_grace_period: 30s # longer than stop.timeout
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    volumes: ["node:/home/nonroot"]
volumes:
  node: {}
