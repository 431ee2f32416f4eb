#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "resolver.h"

struct network *networks;

void *check_alloc(void *memory) {
  if (!memory) die("out of memory");
  return memory;
}

static size_t hash(const char *key) {
  uint32_t h = 2166136261u;
  while (*key) h = (h ^ (uint8_t)*key++) * 16777619u;
  return h;
}

static struct entry **place(const struct map *m, const char *key) {
  struct entry **at = &m->buckets[hash(key) & (m->size - 1)];
  while (*at && strcmp((*at)->key, key)) at = &(*at)->next;
  return at;
}

struct entry *map_find(const struct map *m, const char *key) { return m->size ? *place(m, key) : NULL; }

static void grow(struct map *m) {
  struct map old = *m;
  m->size = old.size ? old.size * 2 : 16;
  m->buckets = check_alloc(calloc(m->size, sizeof *m->buckets));
  for (size_t i = 0; i < old.size; i++)
    for (struct entry *e = old.buckets[i], *next; e; e = next) {
      next = e->next;
      struct entry **at = &m->buckets[hash(e->key) & (m->size - 1)];
      e->next = *at;
      *at = e;
    }
  free(old.buckets);
}

struct entry *map_upsert(struct map *m, const char *key) {
  if (m->count >= m->size) grow(m);
  struct entry **at = place(m, key);
  if (*at) return *at;
  *at = check_alloc(calloc(1, sizeof **at));
  (*at)->key = check_alloc(strdup(key));
  m->count++;
  return *at;
}

static void entry_free(struct entry *e) {
  free(e->key);
  free(e->addresses);
  free(e->text);
  free(e);
}

void map_drop(struct map *m, const char *key) {
  if (!m->size) return;
  struct entry **at = place(m, key), *e = *at;
  if (!e) return;
  *at = e->next;
  entry_free(e);
  m->count--;
}

static void map_free(struct map *m) {
  for (size_t i = 0; i < m->size; i++)
    for (struct entry *e = m->buckets[i], *next; e; e = next) {
      next = e->next;
      entry_free(e);
    }
  free(m->buckets);
}

struct network *network_find(const char *id) {
  for (struct network *n = networks; n; n = n->next)
    if (!strcmp(n->id, id)) return n;
  return NULL;
}

struct network *network_create(const char *id, const char *title) {
  struct network *n = network_find(id);
  if (!n) {
    n = check_alloc(calloc(1, sizeof *n));
    n->id = check_alloc(strdup(id));
    n->next = networks;
    networks = n;
  }
  free(n->title);
  n->title = check_alloc(strdup(title));
  return n;
}

void network_drop(const char *id) {
  for (struct network **at = &networks; *at; at = &(*at)->next) {
    struct network *n = *at;
    if (strcmp(n->id, id)) continue;
    *at = n->next;
    map_free(&n->names);
    map_free(&n->pointers);
    free(n->id);
    free(n->title);
    free(n);
    return;
  }
}

bool address_parse(const char *text, struct address *a) {
  a->size = strchr(text, ':') ? 16 : 4;
  return inet_pton(a->size == 16 ? AF_INET6 : AF_INET, text, a->bytes) == 1;
}

void address_key(const struct address *a, char key[33]) {
  for (int i = 0; i < a->size; i++) sprintf(key + 2 * i, "%02x", a->bytes[i]);
}
