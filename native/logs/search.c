// shoal-logs search: prints the matching lines of segments and json-file logs, merged by time.
//
// Standard input has the pattern in one line, and then a line for each source, sorted by FIRST-NS:
//
//   segment|log PATH CONTAINER FIRST-NS SINCE-NS OFFSET END
//
// A source is open only from FIRST-NS to its last line, and has one block in memory.
#define PCRE2_CODE_UNIT_WIDTH 8
#include <endian.h>
#include <pcre2.h>
#include <sys/resource.h>

#include "logs.h"

enum { EXIT_BAD_PATTERN = 2, MATCH_LIMIT = 10000000, MATCH_MEMORY_KIB = 8192, NICENESS = 10 };

// What precedes a line's text in the output, big-endian. The first three fields order and identify the line.
struct record {
  uint64_t time_ns;
  uint64_t container;
  uint64_t offset;
  uint32_t source;
  uint32_t flags;
  uint32_t length;
} __attribute__((packed));
enum { KEY_BYTES = offsetof(struct record, source) };

struct source {
  struct source *next;
  uint32_t number;
  bool is_segment;
  char path[64];
  uint64_t container;
  int64_t first_ns;
  int64_t since_ns;
  int64_t offset;
  int64_t end;
  int fd;
  struct json_log log;
  int64_t last_ns;     // of the last intact block
  struct buf matches;  // the records of the current block
  size_t printed;      // of `matches`
};

static pcre2_code *pattern;
static pcre2_match_data *match_data;
static pcre2_match_context *match_context;
static bool has_jit;
static int64_t search_until_ns;
// Shared by all sources, which keep only their matches.
static struct block block;
static struct buf encoded;

static void fail_pattern(int code) {
  PCRE2_UCHAR message[256];
  (void)pcre2_get_error_message(code, message, sizeof message);
  fprintf(stderr, "%s\n", (char *)message);
  exit(EXIT_BAD_PATTERN);
}

static void fail_io(const char *what) {
  perror(what);
  exit(1);
}

static void read_pattern(void) {
  autofree char *text = NULL;
  size_t capacity = 0;
  ssize_t length = getline(&text, &capacity, stdin) - 1;
  if (length <= 0) return;
  int code;
  size_t offset;
  uint32_t options = PCRE2_UTF | PCRE2_MATCH_INVALID_UTF | PCRE2_NEVER_BACKSLASH_C;
  pattern = pcre2_compile((PCRE2_SPTR)text, (size_t)length, options, &code, &offset, NULL);
  if (!pattern) fail_pattern(code);
  size_t jit_bytes = 0;
  (void)pcre2_jit_compile(pattern, PCRE2_JIT_COMPLETE);
  (void)pcre2_pattern_info(pattern, PCRE2_INFO_JITSIZE, &jit_bytes);
  has_jit = jit_bytes > 0;
  match_data = pcre2_match_data_create(1, NULL);
  match_context = pcre2_match_context_create(NULL);
  if (!match_data || !match_context) abort();
  (void)pcre2_set_match_limit(match_context, MATCH_LIMIT);
  (void)pcre2_set_heap_limit(match_context, MATCH_MEMORY_KIB);
  pcre2_jit_stack_assign(match_context, NULL, pcre2_jit_stack_create(32 << 10, MATCH_MEMORY_KIB << 10, NULL));
}

static bool is_match(const char *text, size_t length) {
  if (!pattern) return true;
  if (length > 0 && text[length - 1] == '\r') length--;  // a terminal's line end
  int result = (has_jit ? pcre2_jit_match : pcre2_match)(pattern, (PCRE2_SPTR)text, length, 0, 0, match_data, match_context);
  if (result < PCRE2_ERROR_NOMATCH) fail_pattern(result);
  return result >= 0;
}

static void add_record(struct source *source, int64_t time_ns, int64_t offset, uint32_t flags, const char *text, size_t length) {
  struct record record = {htobe64((uint64_t)time_ns), htobe64(source->container), htobe64((uint64_t)offset),
                          htobe32(source->number),    htobe32(flags),             htobe32((uint32_t)length)};
  buf_add(&source->matches, &record, sizeof record);
  buf_add(&source->matches, text, length);
}

// Adds the block's matching lines to the source's. Entries are decompressed at the first match. False if they are damaged.
static bool scan_block(struct source *source) {
  int64_t time_ns = block.header.first_ns;
  int64_t offset = block.header.start_offset;
  size_t summed = 0;
  for (size_t number = 0, start = 0; start < block.text.len; number++) {
    const char *line = block.text.p + start;
    const char *end = memchr(line, '\n', block.text.len - start);
    if (!end) return false;
    size_t length = (size_t)(end - line);
    start += length + 1;
    if (!is_match(line, length)) continue;
    if (source->is_segment && summed == 0 && !block_decode_entries(&encoded, &block)) return false;
    const struct line_entry *entries = (const struct line_entry *)block.entries.p;
    if (number >= block.entries.len / sizeof *entries) return false;
    for (; summed <= number; summed++) {
      if (__builtin_add_overflow(time_ns, entries[summed].time_delta_ns, &time_ns)) return false;
      if (__builtin_add_overflow(offset, entries[summed].offset_delta, &offset)) return false;
    }
    if (time_ns >= source->since_ns && time_ns <= search_until_ns) add_record(source, time_ns, offset, entries[number].flags, line, length);
  }
  return true;
}

// Scans a segment's next block. Damage becomes a record, and the scan continues behind it.
static void scan_segment(struct source *source) {
  bool is_intact = block_read(source->fd, source->offset, &encoded, &block.header);
  if (is_intact && block.header.last_ns >= source->since_ns) is_intact = block_decode_text(&encoded, &block) && scan_block(source);
  if (!is_intact) {
    add_record(source, source->last_ns, 0, LINE_DAMAGED, "", 0);
    source->offset = block_find(source->fd, source->offset + 1, source->end);
    return;
  }
  source->last_ns = block.header.last_ns;
  source->offset = source->last_ns > search_until_ns ? source->end : source->offset + (int64_t)encoded.len;
}

static void scan_log(struct source *source) {
  enum read_result result = json_log_read(&source->log, &block);
  if (result == READ_FAILED) fail_io("failed to read a container's log");
  if (result == READ_END) source->offset = source->end;
  (void)scan_block(source);
}

// Scans until the source has a record to print. False at its end.
static bool fill(struct source *source) {
  if (source->printed < source->matches.len) return true;
  if (fflush(stdout) != 0) fail_io("failed to write");
  source->printed = source->matches.len = 0;
  while (source->matches.len == 0 && source->offset < source->end) {
    if (source->is_segment) scan_segment(source);
    else scan_log(source);
  }
  return source->matches.len > 0;
}

// Opens the source in the next line of standard input. NULL after the last one.
static struct source *next_source(void) {
  static uint32_t count;
  char kind[8];
  struct source source = {.number = count++, .fd = -1};
  if (scanf("%7s %63s %" SCNx64 " %" SCNd64 " %" SCNd64 " %" SCNd64 " %" SCNd64, kind, source.path, &source.container, &source.first_ns,
            &source.since_ns, &source.offset, &source.end) != 7)
    return NULL;
  source.is_segment = !strcmp(kind, "segment");
  source.last_ns = source.first_ns;
  if (source.is_segment) {
    // A segment that was evicted meanwhile is reported like a damaged one.
    source.fd = open(source.path, O_RDONLY | O_CLOEXEC);
    if (source.fd < 0 && errno != ENOENT) fail_io("failed to open a segment");
  } else {
    source.log = (struct json_log){.offset = source.offset, .end = source.end, .since_ns = source.since_ns};
    if (json_log_open(&source.log, source.path) < 0) fail_io("failed to open a container's log");
  }
  return memcpy(xalloc(sizeof source), &source, sizeof source);
}

static void close_source(struct source *source) {
  cleanup_fd(&source->fd);
  json_log_close(&source->log);
  buf_free(&source->matches);
  free(source);
}

static const struct record *head(const struct source *source) { return (const struct record *)(source->matches.p + source->printed); }

static size_t record_bytes(const struct record *record) { return sizeof *record + be32toh(record->length); }

// Inserts the source into a list that is sorted by the next records, or closes it at its end.
static void enqueue(struct source **list, struct source *source) {
  if (!fill(source)) {
    close_source(source);
    return;
  }
  while (*list && memcmp(head(*list), head(source), KEY_BYTES) < 0) list = &(*list)->next;
  source->next = *list;
  *list = source;
}

// The last lines, in a ring buffer. With a capacity of 0, lines are printed at once.
struct tail {
  struct buf *records;
  size_t capacity;
  size_t count;
};

// Prints a record or adds it to the tail, unless it repeats the previous one.
static void print(const struct record *record, struct tail *tail) {
  static struct record previous;
  bool is_damage = be32toh(record->flags) & LINE_DAMAGED;
  if (!memcmp(record, &previous, KEY_BYTES) && record->flags == previous.flags) return;
  previous = *record;
  if (tail->capacity == 0 || is_damage) {
    (void)fwrite(record, record_bytes(record), 1, stdout);
    return;
  }
  struct buf *slot = &tail->records[tail->count++ % tail->capacity];
  slot->len = 0;
  buf_add(slot, record, record_bytes(record));
}

int search_main(int64_t until_ns, size_t tail_lines) {
  static char output[64 << 10];
  static struct tail tail;
  (void)setvbuf(stdout, output, _IOFBF, sizeof output);
  (void)setpriority(PRIO_PROCESS, 0, NICENESS);
  search_until_ns = until_ns;
  read_pattern();
  tail = (struct tail){.records = calloc(tail_lines + 1, sizeof(struct buf)), .capacity = tail_lines};
  if (!tail.records) abort();
  struct source *active = NULL;
  struct source *waiting = next_source();
  while (active || waiting) {
    if (waiting && (!active || waiting->first_ns <= (int64_t)be64toh(head(active)->time_ns))) {
      enqueue(&active, waiting);
      waiting = next_source();
      continue;
    }
    struct source *source = active;
    active = source->next;
    print(head(source), &tail);
    source->printed += record_bytes(head(source));
    enqueue(&active, source);
  }
  for (size_t i = tail.count > tail_lines ? tail.count - tail_lines : 0; tail_lines > 0 && i < tail.count; i++)
    (void)fwrite(tail.records[i % tail_lines].p, tail.records[i % tail_lines].len, 1, stdout);
  return fflush(stdout) != 0 || ferror(stdout);
}
