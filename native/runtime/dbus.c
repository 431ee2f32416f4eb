#include "dbus.h"

#include <stdio.h>
#include <sys/socket.h>

enum { MAX_BYTES = 1 << 20, HEADER_BYTES = 16 };
// The fields of a message's header, by number.
enum { F_PATH = 1, F_INTERFACE = 2, F_MEMBER = 3, F_ERROR = 4, F_SIGNATURE = 8 };
#define BYTE_ORDER_MARK (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? 'B' : 'l')

static void align(struct buf *b, size_t n) {
  static const char zeros[8];
  buf_add(b, zeros, (n - b->len % n) % n);
}

void dbus_u32(struct buf *b, uint32_t v) {
  align(b, 4);
  buf_add(b, &v, sizeof v);
}

void dbus_u64(struct buf *b, uint64_t v) {
  align(b, 8);
  buf_add(b, &v, sizeof v);
}

void dbus_str(struct buf *b, const char *s) {
  dbus_u32(b, (uint32_t)strlen(s));
  buf_add(b, s, strlen(s) + 1);
}

void dbus_sig(struct buf *b, const char *s) {
  buf_add(b, &(uint8_t){(uint8_t)strlen(s)}, 1);
  buf_add(b, s, strlen(s) + 1);
}

void dbus_struct(struct buf *b) { align(b, 8); }

struct dbus_array dbus_array(struct buf *b, size_t element) {
  align(b, 4);
  struct dbus_array a = {.length = b->len};
  dbus_u32(b, 0);
  align(b, element);
  a.first = b->len;
  return a;
}

void dbus_array_end(struct buf *b, struct dbus_array a) {
  uint32_t n = (uint32_t)(b->len - a.first);  // without what aligns the first element
  memcpy(b->p + a.length, &n, sizeof n);
}

uint32_t dbus_read_u32(struct dbus_message *m) {
  uint32_t v = 0;
  m->at = (m->at + 3) & ~(size_t)3;
  if (m->at + sizeof v <= m->body.len) memcpy(&v, m->body.p + m->at, sizeof v);
  m->at += sizeof v;
  return v;
}

const char *dbus_read_str(struct dbus_message *m) {
  size_t n = dbus_read_u32(m);
  if (m->at >= m->body.len || n >= m->body.len - m->at || m->body.p[m->at + n]) return NULL;
  const char *s = m->body.p + m->at;
  m->at += n + 1;
  return s;
}

// A closed peer is an error here, not SIGPIPE.
int dbus_write(int fd, const struct buf *b, struct err *e) {
  for (size_t done = 0; done < b->len;) {
    ssize_t n = RETRY(send(fd, b->p + done, b->len - done, MSG_NOSIGNAL));
    if (n < 0) return fail(e, 0, "send", "systemd", "cannot write to systemd: %s", strerror(errno));
    done += (size_t)n;
  }
  return 0;
}

int dbus_read_exactly(int fd, struct buf *b, size_t n, struct err *e) {
  char *to = buf_reserve(b, n);
  for (size_t got = 0; got < n;) {
    ssize_t r = RETRY(recv(fd, to + got, n - got, 0));
    if (r < 0 && errno == EAGAIN) return fail(e, ETIMEDOUT, "recv", "systemd", "systemd did not answer in time");
    if (r < 0) return fail(e, 0, "recv", "systemd", "cannot read from systemd: %s", strerror(errno));
    if (r == 0) return fail(e, ECONNRESET, "recv", "systemd", "systemd closed the connection");
    got += (size_t)r;
  }
  b->len += n;
  b->p[b->len] = 0;
  return 0;
}

static void field(struct buf *b, uint8_t number, const char *type, const char *value) {
  dbus_struct(b);
  buf_add(b, &number, 1);
  dbus_sig(b, type);
  if (*type == 'g') dbus_sig(b, value);
  else dbus_str(b, value);
}

int dbus_send(int fd, const struct dbus_method *call, const struct buf *arguments, struct err *e) {
  static uint32_t serial;
  autobuf b = {0};
  buf_add(&b, (const char[]){BYTE_ORDER_MARK, DBUS_CALL, 0, 1}, 4);
  dbus_u32(&b, (uint32_t)arguments->len);
  dbus_u32(&b, __atomic_add_fetch(&serial, 1, __ATOMIC_RELAXED));
  struct dbus_array fields = dbus_array(&b, 8);
  field(&b, F_PATH, "o", call->object);
  field(&b, F_INTERFACE, "s", call->interface);
  field(&b, F_MEMBER, "s", call->member);
  if (*call->signature) field(&b, F_SIGNATURE, "g", call->signature);
  dbus_array_end(&b, fields);
  align(&b, 8);
  buf_add(&b, arguments->p, arguments->len);
  return dbus_write(fd, &b, e);
}

// The next field of the header: its value, "" for what is no text. NULL: there is none.
static const char *read_field(struct dbus_message *header, uint8_t *number) {
  header->at = (header->at + 7) & ~(size_t)7;
  if (header->at + 4 > header->body.len) return NULL;
  const char *p = header->body.p + header->at;
  *number = (uint8_t)p[0];
  char type = p[2];  // the signature's length stands before it: 1 for all fields that there are
  header->at += 4;
  if (type == 's' || type == 'o') return dbus_read_str(header);
  if (type == 'u') return dbus_read_u32(header), "";
  if (type != 'g' || header->at >= header->body.len) return NULL;
  header->at += (size_t)(uint8_t)header->body.p[header->at] + 2;
  return "";
}

int dbus_receive(int fd, struct dbus_message *m, struct err *e) {
  autobuf start = {0};
  struct dbus_message header = {0};
  uint32_t sizes[3];  // of the body, serial number, of the fields
  m->at = m->body.len = 0;
  *m->member = *m->error = 0;
  if (dbus_read_exactly(fd, &start, HEADER_BYTES, e) < 0) return -1;
  memcpy(sizes, start.p + 4, sizeof sizes);
  m->type = (enum dbus_type)start.p[1];
  if (start.p[0] != BYTE_ORDER_MARK || sizes[0] > MAX_BYTES || sizes[2] > MAX_BYTES)
    return fail(e, EPROTO, "recv", "systemd", "systemd sent an invalid D-Bus message");
  int r = dbus_read_exactly(fd, &header.body, (sizes[2] + 7) & ~7u, e);
  if (r == 0) r = dbus_read_exactly(fd, &m->body, sizes[0], e);
  uint8_t number = 0;
  for (const char *value; r == 0 && header.at < sizes[2] && (value = read_field(&header, &number));) {
    if (number == F_MEMBER) snprintf(m->member, sizeof m->member, "%s", value);
    if (number == F_ERROR) snprintf(m->error, sizeof m->error, "%s", value);
  }
  buf_free(&header.body);
  return r;
}
