// What the resolver's files share. See main.c.
#pragma once
#include <netinet/in.h>
#include <stddef.h>

#include "../relay/relay.h"

enum { MESSAGE_MAX = 65535, NAME_SIZE = 256 };
enum { TYPE_A = 1, TYPE_PTR = 12, TYPE_AAAA = 28, TYPE_OPT = 41, TYPE_ANY = 255 };
enum { RCODE_OK = 0, RCODE_FAILED = 2, RCODE_NO_NAME = 3, RCODE_REFUSED = 5 };

void *check_alloc(void *memory);  // exits if `memory` is NULL

// ---- packet.c: DNS messages (RFC 1035, 6891), as far as a resolver for containers needs them
struct query {
  uint16_t id, type, class;
  bool recursion, edns;
  char name[NAME_SIZE];  // lower case, without the final dot
  const uint8_t *question;  // as it was sent, with its letter case: some clients compare
  size_t question_size;
  size_t udp_size;  // what the client takes by UDP
};
struct record {
  uint16_t type, size;
  const uint8_t *data;
};
bool query_parse(const uint8_t *m, size_t size, struct query *q);  // false: not worth an answer
// Records that do not fit into `limit` are left out, and the answer says that it was cut.
size_t query_answer(const struct query *q, int rcode, const struct record *records, size_t count, uint32_t ttl, size_t limit, uint8_t *out);
size_t name_write(const char *text, uint8_t *out);            // at most NAME_SIZE bytes
bool answer_matches(const uint8_t *m, size_t size, const uint8_t *sent, size_t sent_size);  // id and question are the same
bool answer_is_valid(const uint8_t *m, size_t size);
bool answer_is_final(const uint8_t *m);  // an answer, NODATA or NXDOMAIN: no other server need be tried

// ---- tables.c: names of networks
struct address {
  uint8_t size;  // 4 or 16
  uint8_t bytes[16];
};
struct entry {
  struct entry *next;
  char *key;
  unsigned count;
  struct address *addresses;
  char *text;  // of an address: its name
};
struct map {
  struct entry **buckets;
  size_t size, count;
};
struct network {
  struct network *next;
  char *id, *title;
  struct map names, pointers;  // pointers by address_key
};
extern struct network *networks;
struct network *network_find(const char *id);
struct network *network_create(const char *id, const char *title);
void network_drop(const char *id);
struct entry *map_find(const struct map *m, const char *key);
struct entry *map_upsert(struct map *m, const char *key);  // there already or new; its content is the caller's
void map_drop(struct map *m, const char *key);
bool address_parse(const char *text, struct address *a);
void address_key(const struct address *a, char key[33]);

// ---- serve.c: the sockets of containers
struct server {
  struct sockaddr_storage at;
  socklen_t size;
  bool home;  // asked from the container's own namespace
};
struct alias {
  struct alias *next;
  char *own, *theirs;
};
struct membership {
  struct membership *next;
  char *network;
  struct alias *aliases;
};
struct port {
  struct source source;
  struct sandbox *sandbox;
  int fd;
};
enum outside { INSIDE, HOST_SERVERS, OWN_SERVERS };
struct sandbox {
  struct sandbox *next;
  char *id;
  struct port udp, tcp, home[2];  // home: of IPv4, of IPv6
  enum outside outside;
  struct server *servers;
  unsigned server_count, pending, connection_count;
  struct membership *memberships;  // in the order in which they are asked
  char *stack;                     // lower case; NULL if the container is in no stack
  struct connection *connections;
};
struct client {
  struct sandbox *sandbox;
  struct connection *connection;  // NULL: by UDP
  struct sockaddr_in from;
};
extern struct sandbox *sandboxes;
struct sandbox *sandbox_find(const char *id);
struct sandbox *sandbox_create(const char *id);  // resets an existing one, except for its sockets
void sandbox_open(struct sandbox *b, const int fds[4]);
void sandbox_drop(struct sandbox *b);
void reply(const struct client *c, const uint8_t *m, size_t size);
int64_t connections_expire(int64_t now);  // when the next one may; INT64_MAX: never
void serve_free_closed(void);

// ---- forward.c: upstream queries
struct options {
  uint32_t ttl;
  unsigned limit;       // queries in flight per container
  int timeout_ms;      // for one server
  uint16_t port;        // of servers
  char conf[4096];      // the host's resolv.conf
};
extern struct options options;
void forward(const struct client *c, const struct query *q, const uint8_t *m, size_t size);
void home_ready(struct source *s, uint32_t events);
void queries_cancel(struct sandbox *b, struct connection *c);  // drops the queries of a client that is gone
int64_t queries_expire(int64_t now);
void forward_free_closed(void);

// ---- servers.c
enum { SERVERS_MAX = 8 };  // of one container, or of the host
bool server_parse(const char *text, struct server *s);
const struct server *host_servers(unsigned *count);
void server_note(const struct server *s, bool is_silent);
bool server_was_silent(const struct server *s, int64_t now);

// ---- control.c: the control protocol
extern int socket_file, inotify_fd;  // from main.c: the control socket's file, and the inotify instance that watches it
void control_open(int listener);
void state_restore(int fd);
