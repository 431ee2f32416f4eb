// What the files of shoal-lease share. All times are ms of CLOCK_MONOTONIC.
#pragma once
#include <limits.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#include "../relay/relay.h"

enum { ID_SIZE = 64, KEY_SIZE = 32 };

// A UDP address of either family, or with AF_UNSPEC none.
union address {
  struct sockaddr_in6 v6;
  struct sockaddr_in v4;
  struct sockaddr any;
};

// One side of a volume's lease.
struct lease {
  struct lease *next;
  bool is_home;
  bool is_configured;  // by the message that is being read
  char id[ID_SIZE];
  uint8_t key[KEY_SIZE];
  // The home requests this epoch. The standby refuses it and all earlier ones, except 0, which only tests the path.
  uint64_t epoch;
  uint64_t challenge;  // what the next request has to contain
  uint64_t granted_epoch;
  int64_t granted_at;  // -1: never. The home counts from its request
  int64_t created_at;

  // The home only.
  union address standby;
  char table[ID_SIZE];
  char path[PATH_MAX];  // on the volume
  char *namespaces;     // their paths, each with its NUL
  size_t namespaces_size;
  uint64_t nonce;  // of the request that is unanswered; otherwise 0
  int64_t requested_at, next_send_at;
  unsigned spare_set;
  bool has_volume_failed;
  int fence_error;  // an errno
};

extern struct lease *leases;
extern int64_t lease_ms, renew_ms;
extern const char *renewals_dir;  // NULL if renewals are not written

// control.c
void control_open(int fd, const char *version);

// protocol.c
uint64_t random_token(void);
int protocol_listen(void);  // idempotent; returns an errno
void protocol_init(uint16_t port);
int64_t protocol_send_due(void);  // returns when to call it again
void update_fences(struct lease *lease);

// fence.c. These return an errno; 0 also if the namespace is gone.
void fence_init(void);
// Installs the fence, and lets packets pass until the deadline. With a deadline in the past, an existing fence stays as it is.
int fence_update(const char *netns, const char *table, int64_t deadline, unsigned spare_set);
int fence_remove(const char *netns, const char *table);
