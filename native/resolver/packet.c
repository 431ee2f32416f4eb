#include <string.h>

#include "resolver.h"

enum { HEADER = 12 };

static uint16_t word(const uint8_t *b) { return b[0] << 8 | b[1]; }
static void put(uint8_t *b, uint16_t v) { b[0] = v >> 8, b[1] = v & 255; }

// Follows compression pointers backwards only. `out`: lower case, labels with dots between them. The end of it at `at`, 0: malformed.
static size_t name_read(const uint8_t *m, size_t size, size_t at, char out[NAME_SIZE]) {
  size_t end = 0, length = 0, bound = size;
  for (;;) {
    if (at >= bound) return 0;
    unsigned n = m[at];
    if (n == 0) {
      out[length ? length - 1 : 0] = 0;
      return end ? end : at + 1;
    }
    if ((n & 0xc0) == 0xc0) {
      if (at + 1 >= size) return 0;
      size_t target = (n & 0x3f) << 8 | m[at + 1];
      if (!end) end = at + 2;
      if (target >= at) return 0;  // forward or to itself: a loop
      bound = at;
      at = target;
      continue;
    }
    if (n > 63 || length + n + 1 >= NAME_SIZE || at + 1 + n > size) return 0;
    for (size_t i = at + 1; i <= at + n; i++) {
      uint8_t c = m[i];
      // No name of ours has a zero byte in it.
      out[length++] = c == 0 ? 1 : c >= 'A' && c <= 'Z' ? c + 32 : c;
    }
    out[length++] = '.';
    at += n + 1;
  }
}

// The record at `at`: where its data begins and how much there is. The end of it, 0: malformed.
static size_t record_end(const uint8_t *m, size_t size, size_t at, uint16_t *type, uint16_t *class) {
  char name[NAME_SIZE];
  size_t n = name_read(m, size, at, name);
  if (!n || n + 10 > size) return 0;
  *type = word(m + n);
  *class = word(m + n + 2);
  size_t end = n + 10 + word(m + n + 8);
  return end > size ? 0 : end;
}

bool query_parse(const uint8_t *m, size_t size, struct query *q) {
  if (size < HEADER) return false;
  uint16_t flags = word(m + 2);
  if (flags & 0x8000 || (flags >> 11 & 15) || word(m + 4) != 1) return false;
  size_t end = name_read(m, size, HEADER, q->name);
  if (!end || end + 4 > size) return false;
  q->id = word(m);
  q->recursion = flags & 0x100;
  q->type = word(m + end);
  q->class = word(m + end + 2);
  q->question = m + HEADER;
  q->question_size = end + 4 - HEADER;
  q->udp_size = 512;
  q->edns = false;
  size_t at = end + 4;
  for (unsigned left = word(m + 6) + word(m + 8) + word(m + 10); left > 0; left--) {
    uint16_t type, class;
    at = record_end(m, size, at, &type, &class);
    if (!at) return false;
    if (type != TYPE_OPT) continue;
    q->edns = true;
    q->udp_size = class < 512 ? 512 : class > 4096 ? 4096 : class;
  }
  return true;
}

size_t query_answer(const struct query *q, int rcode, const struct record *records, size_t count, uint32_t ttl, size_t limit, uint8_t *out) {
  size_t tail = q->edns ? 11 : 0, at = HEADER + q->question_size;
  unsigned written = 0;
  uint16_t flags = 0x8080 | (q->recursion ? 0x100 : 0) | rcode;
  memcpy(out + HEADER, q->question, q->question_size);
  for (size_t i = 0; i < count; i++) {
    const struct record *r = &records[i];
    if (at + 12 + r->size + tail > limit) {
      flags |= 0x200;
      break;
    }
    put(out + at, 0xc000 | HEADER);
    put(out + at + 2, r->type);
    put(out + at + 4, 1);
    put(out + at + 6, ttl >> 16);
    put(out + at + 8, ttl & 0xffff);
    put(out + at + 10, r->size);
    memcpy(out + at + 12, r->data, r->size);
    at += 12 + r->size;
    written++;
  }
  if (tail) memcpy(out + at, "\0\0\x29\x10\0\0\0\0\0\0", 11);
  put(out, q->id);
  put(out + 2, flags);
  put(out + 4, 1);
  put(out + 6, written);
  put(out + 8, 0);
  put(out + 10, tail ? 1 : 0);
  return at + tail;
}

size_t name_write(const char *text, uint8_t *out) {
  size_t at = 0;
  while (*text) {
    size_t n = strcspn(text, ".");
    size_t kept = n > 63 ? 63 : n;
    if (at + kept + 2 > NAME_SIZE) break;
    out[at++] = kept;
    memcpy(out + at, text, kept);
    at += kept;
    text += n + (text[n] == '.');
  }
  out[at++] = 0;
  return at;
}

bool answer_matches(const uint8_t *m, size_t size, const uint8_t *sent, size_t sent_size) {
  if (size < HEADER || memcmp(m, sent, 2) || !(m[2] & 0x80)) return false;
  // A refusal may come without the question.
  if (word(m + 4) == 0) return true;
  char a[NAME_SIZE], b[NAME_SIZE];
  size_t ends = name_read(m, size, HEADER, a), asked = name_read(sent, sent_size, HEADER, b);
  return ends && asked && ends + 4 <= size && !strcmp(a, b) && !memcmp(m + ends, sent + asked, 4);
}

bool answer_is_valid(const uint8_t *m, size_t size) {
  if (size < HEADER) return false;
  size_t at = HEADER;
  char name[NAME_SIZE];
  for (unsigned n = word(m + 4); n > 0; n--) {
    at = name_read(m, size, at, name);
    if (!at || at + 4 > size) return false;
    at += 4;
  }
  for (unsigned n = word(m + 6) + word(m + 8) + word(m + 10); n > 0; n--) {
    uint16_t type, class;
    at = record_end(m, size, at, &type, &class);
    if (!at) return false;
  }
  return true;
}

// After an error, a refusal or a referral, the next server is tried (as in glibc's res_send).
bool answer_is_final(const uint8_t *m) {
  int rcode = m[3] & 15;
  if (rcode != RCODE_OK) return rcode == RCODE_NO_NAME;
  bool empty = word(m + 6) == 0, own = m[2] & 4, recurses = m[3] & 0x80, cut = m[2] & 2;
  return !empty || own || recurses || cut;
}
