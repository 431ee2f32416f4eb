// Wire formats of log drivers: syslog, the journal's native protocol, GELF, Fluentd's forward protocol.
#include <stdio.h>
#include <time.h>
#include <zlib.h>

#include "shim.h"

enum {
  INFO = 6, ERR = 3,                       // severities of standard output and error
  GELF_DATAGRAM = 1420, GELF_HEAD = 12,    // GELF's chunks, as Graylog's own libraries send them
  GELF_CHUNKS_MAX = 128,
};

int severity_of(int stream) { return stream ? ERR : INFO; }

// NAME=value, or with a length where the value has line ends (systemd's native journal protocol).
static void field(struct buf *b, const char *name, const char *value, size_t n) {
  buf_str(b, name);
  if (memchr(value, '\n', n)) {
    uint8_t length[8];
    for (int i = 0; i < 8; i++) length[i] = (uint8_t)((uint64_t)n >> (8 * i));
    buf_str(b, "\n");
    buf_add(b, length, sizeof length);
  } else buf_str(b, "=");
  buf_add(b, value, n);
  buf_str(b, "\n");
}

// MessagePack: a string.
static void pack_str(struct buf *b, const char *s, size_t n) {
  uint8_t head[5] = {0xdb, (uint8_t)(n >> 24), (uint8_t)(n >> 16), (uint8_t)(n >> 8), (uint8_t)n};
  if (n < 32) buf_add(b, (uint8_t[]){(uint8_t)(0xa0 | n)}, 1);
  else if (n < 256) buf_add(b, (uint8_t[]){0xd9, (uint8_t)n}, 2);
  else buf_add(b, head, sizeof head);
  buf_add(b, s, n);
}

static void pack_text(struct buf *b, const char *s) { pack_str(b, s, strlen(s)); }

static void pack_map(struct buf *b, size_t n) { buf_add(b, (uint8_t[]){0xde, (uint8_t)(n >> 8), (uint8_t)n}, 3); }

void format_field(struct forward *f, const char *name, const char *value, size_t n) {
  f->field_count++;
  if (f->driver == TO_JOURNAL) field(&f->fields, name, value, n);
  else if (f->driver == TO_GELF) {
    buf_str(&f->fields, ",");
    json_quote_str(&f->fields, name);
    buf_str(&f->fields, ":");
    json_quote(&f->fields, value, n);
  } else if (f->driver == TO_FLUENTD) {
    pack_text(&f->fields, name);
    pack_str(&f->fields, value, n);
  }
}

static void stamp(struct buf *b, int format) {
  struct timespec now;
  struct tm tm;
  char text[40];
  clock_gettime(CLOCK_REALTIME, &now);
  localtime_r(&now.tv_sec, &tm);
  if (format == FORMAT_UNIX || format == FORMAT_3164) {
    strftime(text, sizeof text, "%b %e %H:%M:%S", &tm);
    buf_str(b, text);
    return;
  }
  strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &tm);
  buf_str(b, text);
  if (format == FORMAT_5424_MICRO) buf_fmt(b, ".%06ld", now.tv_nsec / 1000);
  long off = tm.tm_gmtoff / 60, abs = off < 0 ? -off : off;
  if (off == 0) buf_str(b, "Z");
  else buf_fmt(b, "%c%02ld:%02ld", off < 0 ? '-' : '+', abs / 60, abs % 60);
}

static void syslog_line(struct forward *f, struct buf *b, int severity, const char *text, size_t n) {
  buf_fmt(b, "<%d>", f->facility * 8 + severity);
  int pid = (int)getpid();
  if (f->format == FORMAT_5424 || f->format == FORMAT_5424_MICRO) {
    buf_str(b, "1 ");
    stamp(b, f->format);
    buf_fmt(b, " %s %s %d %s - ", f->host, f->tag, pid, f->tag);
  } else {
    stamp(b, f->format);
    if (f->format == FORMAT_3164) buf_fmt(b, " %s", f->host);
    buf_fmt(b, " %s[%d]: ", f->tag, pid);
  }
  buf_add(b, text, n);
  buf_str(b, "\n");
}

static void syslog_message(struct forward *f, int severity, const char *text, size_t n) {
  bool counted = f->tls[0] && (f->format == FORMAT_5424 || f->format == FORMAT_5424_MICRO);  // RFC 5425, 4.3
  autobuf line = {0}, whole = {0};
  syslog_line(f, &line, severity, text, n);
  if (counted) buf_fmt(&whole, "%zu ", line.len);
  buf_add(&whole, line.p, line.len);
  forward_queue(f, &whole);
}

static void journal_message(struct forward *f, int severity, const char *text, size_t n, bool partial) {
  autobuf b = {0};
  field(&b, "MESSAGE", text, n);
  buf_fmt(&b, "PRIORITY=%d\n", severity);
  buf_add(&b, f->fields.p, f->fields.len);
  if (partial) buf_str(&b, "CONTAINER_PARTIAL_MESSAGE=true\n");
  forward_queue(f, &b);
}

// Lines are short: a small window does, and costs 24 KiB for the time of a line.
static bool deflated(const struct forward *f, const struct buf *from, struct buf *to) {
  z_stream z = {0};
  if (deflateInit2(&z, f->level, Z_DEFLATED, 12 + (f->gzip ? 16 : 0), 5, Z_DEFAULT_STRATEGY) != Z_OK) return false;
  size_t most = deflateBound(&z, from->len);
  z.next_in = (Bytef *)from->p;
  z.avail_in = (uInt)from->len;
  z.next_out = (Bytef *)buf_reserve(to, most);
  z.avail_out = (uInt)most;
  bool ok = deflate(&z, Z_FINISH) == Z_STREAM_END;
  if (ok) to->len += z.total_out;
  deflateEnd(&z);
  return ok;
}

// A datagram, or as many as it takes: 1e 0f, an id of 8 bytes, number, count (GELF, "Chunking").
static void gelf_datagrams(struct forward *f, const struct buf *m) {
  if (m->len <= GELF_DATAGRAM) return forward_queue(f, m);
  const size_t room = GELF_DATAGRAM - GELF_HEAD, count = (m->len + room - 1) / room;
  if (count > GELF_CHUNKS_MAX) return (void)f->lost++;
  uint64_t id = ((uint64_t)mono_ms() << 24) ^ ((uint64_t)getpid() << 40) ^ ++f->serial;
  for (size_t i = 0; i < count; i++) {
    autobuf b = {0};
    buf_add(&b, "\x1e\x0f", 2);
    buf_add(&b, &id, sizeof id);
    buf_add(&b, (uint8_t[]){(uint8_t)i, (uint8_t)count}, 2);
    buf_add(&b, m->p + i * room, i + 1 < count ? room : m->len - i * room);
    forward_queue(f, &b);
  }
}

static void gelf_message(struct forward *f, int severity, const char *text, size_t n) {
  if (!n) return;  // a message must not be empty
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  autobuf b = {0}, packed = {0};
  buf_str(&b, "{\"version\":\"1.1\",\"host\":");
  json_quote_str(&b, f->host);
  buf_str(&b, ",\"short_message\":");
  json_quote(&b, text, n);
  buf_fmt(&b, ",\"timestamp\":%lld.%03ld,\"level\":%d", (long long)now.tv_sec, now.tv_nsec / 1000000, severity);
  buf_add(&b, f->fields.p, f->fields.len);
  buf_str(&b, "}");
  if (!f->udp) {
    buf_add(&b, "", 1);  // by TCP each ends with a zero byte
    return forward_queue(f, &b);
  }
  gelf_datagrams(f, f->compressed && deflated(f, &b, &packed) ? &packed : &b);
}

// [tag, time, record, option]: Message Mode of the Forward Protocol, version 1.
static void fluentd_message(struct forward *f, int severity, const char *text, size_t n, bool partial) {
  struct forward_parts *part = &f->parts[severity == ERR];
  bool is_part = partial || part->count > 0;
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (is_part && part->count++ == 0) part->id = ++f->serial;
  autobuf b = {0};
  buf_add(&b, "\x94", 1);
  pack_text(&b, f->tag);
  uint32_t s = (uint32_t)now.tv_sec, ns = (uint32_t)now.tv_nsec;
  if (f->sub_second) buf_add(&b, "\xd7", 2);  // EventTime: extension 0 of 8 bytes
  else buf_add(&b, "\xce", 1);
  buf_add(&b, (uint8_t[]){(uint8_t)(s >> 24), (uint8_t)(s >> 16), (uint8_t)(s >> 8), (uint8_t)s}, 4);
  if (f->sub_second) buf_add(&b, (uint8_t[]){(uint8_t)(ns >> 24), (uint8_t)(ns >> 16), (uint8_t)(ns >> 8), (uint8_t)ns}, 4);
  pack_map(&b, f->field_count + 2 + (is_part ? 4 : 0));
  pack_text(&b, "source");
  pack_text(&b, severity == ERR ? "stderr" : "stdout");
  pack_text(&b, "log");
  pack_str(&b, text, n);
  buf_add(&b, f->fields.p, f->fields.len);
  if (is_part) {
    char id[40], ordinal[16];
    snprintf(id, sizeof id, "%08x%08x%016llx", (unsigned)getpid(), (unsigned)f->started, (unsigned long long)part->id);
    snprintf(ordinal, sizeof ordinal, "%u", part->count);
    pack_text(&b, "partial_message");
    pack_text(&b, "true");
    pack_text(&b, "partial_id");
    pack_text(&b, id);
    pack_text(&b, "partial_ordinal");
    pack_text(&b, ordinal);
    pack_text(&b, "partial_last");
    pack_text(&b, partial ? "false" : "true");
    if (!partial) part->count = 0;
  }
  pack_map(&b, f->acknowledged ? 1 : 0);
  if (f->acknowledged) {
    char chunk[CHUNK_ID + 1];
    snprintf(chunk, sizeof chunk, "%022llx==", (unsigned long long)++f->serial);
    pack_text(&b, "chunk");
    pack_text(&b, chunk);
  }
  forward_queue(f, &b);
}

void format_message(struct forward *f, int severity, const char *text, size_t n, bool partial) {
  switch (f->driver) {
    case TO_SYSLOG: return syslog_message(f, severity, text, n);
    case TO_JOURNAL: return journal_message(f, severity, text, n, partial);
    case TO_GELF: return gelf_message(f, severity, text, n);
    case TO_FLUENTD: return fluentd_message(f, severity, text, n, partial && n > LOG_LINE - UTF8_MAX);
  }
}
