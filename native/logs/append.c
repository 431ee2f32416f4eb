// shoal-logs append: appends new lines of containers' logs to segments in the working directory. It keeps no state.
//
//   request    LOG FILE-ID OFFSET END SINCE-NS SEGMENT SIZE SIZE-MAX LAST-NS
//   response   end|more|full OFFSET SIZE LAST-NS START-OFFSET FIRST-NS, or: error MESSAGE
//
// After `full`, the next lines need a new segment: this one has its size, or the clock was set back.
#include "logs.h"

// How many blocks a request writes, so that a large log does not delay the others.
enum { REQUEST_BLOCKS_MAX = 128 };

// Serves one request. -1 with errno.
static int append(const char *request, struct json_log *log) {
  static struct block block;
  static struct buf encoded;
  char path[64];
  char segment[64];
  int64_t size;
  int64_t size_max;
  if (sscanf(request, "%63s %" SCNu64 " %" SCNd64 " %" SCNd64 " %" SCNd64 " %63s %" SCNd64 " %" SCNd64 " %" SCNd64, path,
             &block.header.file_id, &log->offset, &log->end, &log->since_ns, segment, &size, &size_max, &log->last_ns) != 9)
    return errno = EINVAL, -1;
  autofd fd = open(segment, O_WRONLY | O_CLOEXEC);
  if (fd < 0 || lseek(fd, size, SEEK_SET) < 0 || json_log_open(log, path) < 0) return -1;
  struct block_header first = {0};
  int64_t last_ns = log->last_ns;
  enum read_result result = READ_MORE;
  for (int count = 0; result == READ_MORE && size < size_max && count < REQUEST_BLOCKS_MAX; count++) {
    result = json_log_read(log, &block);
    if (result == READ_FAILED) return -1;
    if (block.entries.len == 0) break;
    encoded.len = 0;
    block_encode(&block, &encoded);
    if (write_all(fd, encoded.p, encoded.len) < 0) return -1;
    if (count == 0) first = block.header;
    last_ns = block.header.last_ns;
    size += (int64_t)encoded.len;
  }
  const char *status = "more";
  if (result == READ_END) status = "end";
  else if (result == READ_CLOCK_SET_BACK || size >= size_max) status = "full";
  printf("%s %" PRId64 " %" PRId64 " %" PRId64 " %" PRId64 " %" PRId64 "\n", status, log->offset, size, last_ns, first.start_offset,
         first.first_ns);
  return 0;
}

int append_main(void) {
  char request[512];
  while (fgets(request, sizeof request, stdin)) {
    struct json_log log = {0};
    if (append(request, &log) < 0) printf("error %s\n", strerror(errno));
    json_log_close(&log);
    if (fflush(stdout) != 0) return 1;
  }
  return 0;
}
