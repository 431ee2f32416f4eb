// The fence of a container: a table in its network namespace, written by netlink.
//   table inet TABLE {
//     set a { type nf_proto; flags timeout; elements = { ipv4 timeout 15s, ipv6 timeout 15s } }
//     chain fence { type filter hook postrouting priority 0; policy drop; oif lo accept; meta nfproto @a accept }
//   }
// The kernel expires the elements, whichever process hangs. A renewal fills the other set, b, and then selects it.
#include "lease.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <sched.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

// Timeouts are relative, so they are shortened by the time that filling a set may take.
enum { FILL_MS_MAX = 250, FILL_ATTEMPTS = 4 };
// A timeout below one tick of the kernel is rounded to 0, which never expires.
enum { TIMEOUT_MS_MIN = 50 };
enum { LOOPBACK_INDEX = 1, TYPE_NF_PROTO = 2 };
static const char CHAIN[] = "fence";

static int own_netns;

// One transaction. The largest has about 700 bytes.
struct batch {
  int fd;
  const char *table;
  size_t size;
  int unacknowledged;
  struct nlmsghdr *message;
  _Alignas(struct nlmsghdr) char bytes[2048];
};

static void *reserve(struct batch *b, size_t size) {
  void *start = memset(b->bytes + b->size, 0, NLMSG_ALIGN(size));
  b->size += NLMSG_ALIGN(size);
  b->message->nlmsg_len += NLMSG_ALIGN(size);
  return start;
}

static struct nlattr *put(struct batch *b, uint16_t type, const void *value, size_t size) {
  struct nlattr *attribute = reserve(b, sizeof *attribute);
  *attribute = (struct nlattr){.nla_len = sizeof *attribute + size, .nla_type = type};
  if (size > 0) memcpy(reserve(b, size), value, size);
  return attribute;
}

static void put_text(struct batch *b, uint16_t type, const char *text) { put(b, type, text, strlen(text) + 1); }
static void put_u32(struct batch *b, uint16_t type, uint32_t value) { put(b, type, &(uint32_t){htobe32(value)}, sizeof value); }
static struct nlattr *nest(struct batch *b, uint16_t type) { return put(b, type | NLA_F_NESTED, NULL, 0); }
static void end_nest(struct batch *b, struct nlattr *attribute) { attribute->nla_len = b->bytes + b->size - (char *)attribute; }

static void put_value(struct batch *b, uint16_t type, const void *value, size_t size) {
  struct nlattr *outer = nest(b, type);
  put(b, NFTA_DATA_VALUE, value, size);
  end_nest(b, outer);
}

static void put_header(struct batch *b, uint16_t type, uint16_t flags) {
  b->message = (struct nlmsghdr *)(b->bytes + b->size);
  reserve(b, sizeof *b->message);
  b->message->nlmsg_type = type;
  b->message->nlmsg_flags = NLM_F_REQUEST | flags;
  struct nfgenmsg *header = reserve(b, sizeof *header);
  *header = (struct nfgenmsg){.nfgen_family = NFPROTO_INET, .res_id = htobe16(NFNL_SUBSYS_NFTABLES)};
}

static void command(struct batch *b, uint16_t type, uint16_t flags) {
  if (b->size == 0) put_header(b, NFNL_MSG_BATCH_BEGIN, 0);
  put_header(b, NFNL_SUBSYS_NFTABLES << 8 | type, NLM_F_ACK | flags);
  put_text(b, NFTA_TABLE_NAME, b->table);  // the table has this number in all commands
  b->unacknowledged++;
}

// Returns the first errno. The kernel has queued all responses when send returns.
static int commit(struct batch *b) {
  put_header(b, NFNL_MSG_BATCH_END, 0);
  int error = send(b->fd, b->bytes, b->size, 0) < 0 ? errno : 0;
  struct {
    struct nlmsghdr header;
    struct nlmsgerr result;
  } response;
  while (recv(b->fd, &response, sizeof response, MSG_DONTWAIT) == sizeof response) {
    if (response.header.nlmsg_type != NLMSG_ERROR) continue;
    b->unacknowledged--;
    if (!error) error = -response.result.error;
  }
  if (!error && b->unacknowledged > 0) error = EPROTO;
  b->size = 0;
  b->unacknowledged = 0;
  return error;
}

struct expression {
  struct nlattr *element, *data;
};

static struct expression begin_expression(struct batch *b, const char *name) {
  struct nlattr *element = nest(b, NFTA_LIST_ELEM);
  put_text(b, NFTA_EXPR_NAME, name);
  return (struct expression){element, nest(b, NFTA_EXPR_DATA)};
}

static void end_expression(struct batch *b, struct expression e) {
  end_nest(b, e.data);
  end_nest(b, e.element);
}

// "meta nfproto @SET accept", or without a set "oif lo accept".
static void add_rule(struct batch *b, const char *set) {
  command(b, NFT_MSG_NEWRULE, NLM_F_CREATE | NLM_F_APPEND);
  put_text(b, NFTA_RULE_CHAIN, CHAIN);
  struct nlattr *list = nest(b, NFTA_RULE_EXPRESSIONS);

  struct expression e = begin_expression(b, "meta");
  put_u32(b, NFTA_META_KEY, set ? NFT_META_NFPROTO : NFT_META_OIF);
  put_u32(b, NFTA_META_DREG, NFT_REG_1);
  end_expression(b, e);

  e = begin_expression(b, set ? "lookup" : "cmp");
  if (set) {
    put_u32(b, NFTA_LOOKUP_SREG, NFT_REG_1);
    put_text(b, NFTA_LOOKUP_SET, set);
  } else {
    put_u32(b, NFTA_CMP_SREG, NFT_REG_1);
    put_u32(b, NFTA_CMP_OP, NFT_CMP_EQ);
    put_value(b, NFTA_CMP_DATA, &(uint32_t){LOOPBACK_INDEX}, sizeof(uint32_t));
  }
  end_expression(b, e);

  e = begin_expression(b, "immediate");
  put_u32(b, NFTA_IMMEDIATE_DREG, NFT_REG_VERDICT);
  struct nlattr *data = nest(b, NFTA_IMMEDIATE_DATA), *verdict = nest(b, NFTA_DATA_VERDICT);
  put_u32(b, NFTA_VERDICT_CODE, NF_ACCEPT);
  end_nest(b, verdict);
  end_nest(b, data);
  end_expression(b, e);
  end_nest(b, list);
}

// Without a set, it fails with EEXIST if there is a chain.
static int write_chain(struct batch *b, const char *set) {
  command(b, NFT_MSG_NEWTABLE, NLM_F_CREATE);
  command(b, NFT_MSG_NEWCHAIN, NLM_F_CREATE | (set ? 0 : NLM_F_EXCL));
  put_text(b, NFTA_CHAIN_NAME, CHAIN);
  put_text(b, NFTA_CHAIN_TYPE, "filter");
  put_u32(b, NFTA_CHAIN_POLICY, NF_DROP);
  struct nlattr *hook = nest(b, NFTA_CHAIN_HOOK);
  put_u32(b, NFTA_HOOK_HOOKNUM, NF_INET_POST_ROUTING);
  put_u32(b, NFTA_HOOK_PRIORITY, 0);
  end_nest(b, hook);
  command(b, NFT_MSG_DELRULE, 0);
  put_text(b, NFTA_RULE_CHAIN, CHAIN);
  add_rule(b, NULL);
  if (set) add_rule(b, set);
  return commit(b);
}

// Fails with EBUSY for the selected set, and with ETIMEDOUT if the elements may expire after the deadline.
static int fill_set(struct batch *b, const char *set, int64_t deadline) {
  command(b, NFT_MSG_DELSET, 0);
  put_text(b, NFTA_SET_NAME, set);
  int error = commit(b);
  if (error && error != ENOENT) return error;

  int64_t filled_by = now_ms() + FILL_MS_MAX;
  if (deadline - filled_by < TIMEOUT_MS_MIN) return ETIMEDOUT;
  command(b, NFT_MSG_NEWTABLE, NLM_F_CREATE);
  command(b, NFT_MSG_NEWSET, NLM_F_CREATE | NLM_F_EXCL);
  put_text(b, NFTA_SET_NAME, set);
  put_u32(b, NFTA_SET_ID, 1);
  put_u32(b, NFTA_SET_FLAGS, NFT_SET_TIMEOUT);
  put_u32(b, NFTA_SET_KEY_TYPE, TYPE_NF_PROTO);
  put_u32(b, NFTA_SET_KEY_LEN, 1);
  command(b, NFT_MSG_NEWSETELEM, NLM_F_CREATE);
  put_text(b, NFTA_SET_ELEM_LIST_SET, set);
  struct nlattr *list = nest(b, NFTA_SET_ELEM_LIST_ELEMENTS);
  const uint8_t families[] = {NFPROTO_IPV4, NFPROTO_IPV6};
  for (size_t i = 0; i < sizeof families; i++) {
    struct nlattr *element = nest(b, NFTA_LIST_ELEM);
    put_value(b, NFTA_SET_ELEM_KEY, &families[i], 1);
    put(b, NFTA_SET_ELEM_TIMEOUT, &(uint64_t){htobe64(deadline - filled_by)}, sizeof(uint64_t));
    end_nest(b, element);
  }
  end_nest(b, list);
  error = commit(b);
  return !error && now_ms() > filled_by ? ETIMEDOUT : error;
}

// Returns an errno. The socket is -1 if the namespace is gone. It is not kept, since it would keep the namespace.
static int open_netlink(const char *path, int *fd) {
  *fd = -1;
  int netns = open(path, O_RDONLY | O_CLOEXEC), error = 0;
  if (netns < 0) return errno == ENOENT ? 0 : errno;
  struct stat own, other;
  if (fstat(own_netns, &own) < 0 || fstat(netns, &other) < 0) {
    error = errno;
  } else if (own.st_dev == other.st_dev && own.st_ino == other.st_ino) {
    error = EPERM;  // that would fence the host
  } else if (setns(netns, CLONE_NEWNET) < 0) {
    error = errno == EINVAL ? 0 : errno;  // EINVAL: it was unmounted from the file
  } else {
    *fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    if (*fd < 0) error = errno;
    if (setns(own_netns, CLONE_NEWNET) < 0) die("setns");
  }
  close(netns);
  return error;
}

static bool has_time_left(int64_t deadline) { return now_ms() + FILL_MS_MAX + TIMEOUT_MS_MIN <= deadline; }

void fence_init(void) {
  own_netns = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
  if (own_netns < 0) die("/proc/self/ns/net");
}

int fence_update(const char *netns, const char *table, int64_t deadline, unsigned spare_set) {
  struct batch b = {.table = table};
  int error = open_netlink(netns, &b.fd);
  if (b.fd < 0) return error;
  const char *filled = NULL;
  for (unsigned i = 0; i < FILL_ATTEMPTS && !filled && has_time_left(deadline); i++) {
    const char *set = (spare_set + i) % 2 ? "b" : "a";
    error = fill_set(&b, set, deadline);
    if (!error) filled = set;
  }
  int chain_error = write_chain(&b, filled);
  close(b.fd);
  if (chain_error && (filled || chain_error != EEXIST)) return chain_error;
  return has_time_left(deadline) ? error : 0;
}

int fence_remove(const char *netns, const char *table) {
  struct batch b = {.table = table};
  int error = open_netlink(netns, &b.fd);
  if (b.fd < 0) return error;
  command(&b, NFT_MSG_DELTABLE, 0);
  error = commit(&b);
  close(b.fd);
  return error == ENOENT ? 0 : error;
}
