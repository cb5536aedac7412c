package grpcx

import "google.golang.org/grpc/mem"

// buffers holds the frames that streams receive. Windows count the bytes of frames, so they limit memory only if a buffer is
// not much larger than its frame. gRPC's default pool has only 4 and 16 KiB for frames, which can be four times too much.
// The first size and the last two are those of the default pool.
var buffers = mem.NewTieredBufferPool(
	256, 1280, 1536, 1792, 2<<10, 2560, 3<<10, 3456, 4<<10, 5<<10, 6<<10, 6912, 8<<10, 10<<10, 12<<10, 14<<10, 16<<10, 32<<10, 1<<20,
)
