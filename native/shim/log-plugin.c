// Writes log lines to the FIFO of a log driver plugin, as LogEntry messages of Docker's entry.proto. Each has its length
// in front, in 4 bytes, big-endian. An entry is kept until the plugin has read all of it, so that the FIFO of a
// restarted plugin begins with the first unread entry.
#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

#include "shim.h"

enum {
  STALL_MS = 3000,  // after the container's exit: how long a plugin may read nothing
  FLUSH_MS = 8000,  // and how long it may take altogether
  POLL_MS = 5,      // no event reports that a FIFO has become empty
};
enum { ENTRY_SOURCE = 1, ENTRY_TIME, ENTRY_LINE, ENTRY_PARTIAL, ENTRY_METADATA };
enum { METADATA_LAST = 1, METADATA_ID, METADATA_ORDINAL };

static void put_varint(struct buf *b, uint64_t value) {
  uint8_t bytes[10];
  size_t n = 0;
  for (; value >= 0x80; value >>= 7) bytes[n++] = (uint8_t)(value | 0x80);
  bytes[n++] = (uint8_t)value;
  buf_add(b, bytes, n);
}

static void put_number(struct buf *b, unsigned field, uint64_t value) {
  put_varint(b, field << 3);
  put_varint(b, value);
}

static void put_bytes(struct buf *b, unsigned field, const char *data, size_t n) {
  put_varint(b, field << 3 | 2);
  put_varint(b, n);
  buf_add(b, data, n);
}

static uint64_t now_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void queue_entry(struct buf *queue, int stream, const char *text, size_t n, const struct log_piece *piece) {
  size_t start = queue->len;
  uint32_t length = 0;
  buf_add(queue, &length, sizeof length);
  put_bytes(queue, ENTRY_SOURCE, stream ? "stderr" : "stdout", strlen("stdout"));
  put_number(queue, ENTRY_TIME, piece->time_ns);
  put_bytes(queue, ENTRY_LINE, text, n);
  if (piece->ordinal) {
    char id[65];
    snprintf(id, sizeof id, "%.47s%d%016llx", shim.id, stream != 0, (unsigned long long)piece->time_ns);
    autobuf metadata = {0};
    put_number(&metadata, METADATA_LAST, piece->is_last);
    put_bytes(&metadata, METADATA_ID, id, strlen(id));
    put_number(&metadata, METADATA_ORDINAL, piece->ordinal);
    put_number(queue, ENTRY_PARTIAL, 1);
    put_bytes(queue, ENTRY_METADATA, metadata.p, metadata.len);
  }
  length = htonl((uint32_t)(queue->len - start - sizeof length));
  memcpy(queue->p + start, &length, sizeof length);
}

static size_t unwritten(const struct log_plugin *p) { return p->queue.len - p->written; }

static void drop_read_entries(struct log_plugin *p) {
  int unread = 0;
  if (p->fifo.fd < 0 || ioctl(p->fifo.fd, FIONREAD, &unread) < 0) return;
  while (p->entries) {
    uint32_t length;
    memcpy(&length, p->queue.p + p->first, sizeof length);
    size_t end = p->first + sizeof length + ntohl(length);
    if (end + (size_t)unread > p->written) break;
    p->first = end;
    p->entries--;
  }
  if (p->first <= p->queue.len / 2) return;
  p->queue.len -= p->first;
  memmove(p->queue.p, p->queue.p + p->first, p->queue.len);
  p->written -= p->first;
  p->first = 0;
  if (!p->queue.len) buf_free(&p->queue);
}

static void report_lost(struct log_plugin *p) {
  autofree char *note = xasprintf("shoal-shim: %llu lines of log were lost: the log plugin did not read them", (unsigned long long)p->lost);
  queue_entry(&p->queue, 1, note, strlen(note), &(struct log_piece){.time_ns = now_ns()});
  p->entries++;
  p->lost = 0;
}

void log_plugin_flush(struct log_plugin *p) {
  if (p->fifo.fd < 0) return;
  ssize_t n = unwritten(p) ? RETRY(write(p->fifo.fd, p->queue.p + p->written, unwritten(p))) : 0;
  if (n > 0) p->written += (size_t)n;
  drop_read_entries(p);
  if (p->lost && unwritten(p) <= p->buffer_bytes / 2) report_lost(p);
  source_set(&p->fifo, unwritten(p) ? EPOLLOUT : 0);
}

static void on_writable(struct source *s, uint32_t events) {
  (void)events;
  log_plugin_flush(s->owner);
}

int log_plugin_connect(struct log_plugin *p, const char *path, struct err *e) {
  STAGE("log");
  if (!p->on || !path) return fail(e, EINVAL, "request", "fifo", "connectLog needs a fifo, and a container with log.plugin");
  // For reading too, so that neither this call nor a write fails while the plugin does not have it open.
  autofd fd = open(path, O_RDWR | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
  struct stat st;
  if (fd < 0 || fstat(fd, &st) < 0) return fail(e, 0, "open", path, "cannot open the log plugin's FIFO %s: %s", path, strerror(errno));
  if (!S_ISFIFO(st.st_mode)) return fail(e, EINVAL, "open", path, "%s is not a FIFO", path);
  drop_read_entries(p);
  source_close(&p->fifo);
  p->written = p->first;
  p->fifo = (struct source){.fd = steal_fd(&fd), .ready = on_writable, .owner = p};
  if (source_add(&p->fifo, EPOLLOUT) < 0) return fail(e, 0, "epoll_ctl", path, "cannot watch %s: %s", path, strerror(errno));
  return 0;
}

bool log_plugin_is_blocked(const struct log_plugin *p) { return p->blocking && unwritten(p) > p->buffer_bytes; }

void log_plugin_line(struct log_plugin *p, int stream, const char *text, size_t n) {
  if (!p->on) return;
  struct log_piece *piece = &p->pieces[stream];
  piece->is_last = n && text[n - 1] == '\n';
  if (!piece->ordinal) piece->time_ns = now_ns();
  if (piece->ordinal || !piece->is_last) piece->ordinal++;
  if (!p->blocking && !p->lost && unwritten(p) > p->buffer_bytes) log_plugin_flush(p);
  if (!p->blocking && unwritten(p) > p->buffer_bytes) p->lost++;
  else {
    queue_entry(&p->queue, stream, text, n - piece->is_last, piece);
    p->entries++;
  }
  if (piece->is_last) piece->ordinal = 0;
}

uint64_t log_plugin_finish(struct log_plugin *p) {
  int64_t start = mono_ms(), progress = start;
  while (p->fifo.fd >= 0 && p->entries && mono_ms() - start < FLUSH_MS && mono_ms() - progress < STALL_MS) {
    size_t before = p->entries;
    log_plugin_flush(p);
    if (p->entries != before) progress = mono_ms();
    if (p->entries) (void)poll(&(struct pollfd){.fd = p->fifo.fd, .events = POLLOUT}, unwritten(p) > 0, POLL_MS);
  }
  source_close(&p->fifo);
  p->on = false;
  return p->entries + p->lost;
}
