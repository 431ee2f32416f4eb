// Leads TCP connections to virtual addresses to a backend when they begin. Programs of eBPF, which the kernel runs at connect(2) and getpeername(2),
// exchange the address, so that no packet has to be translated and nothing about the connection has to be remembered but what was asked for.
//
// The programs belong to the root of the control groups that this process sees, and so meet the connections of all processes: which of them are ours, and
// which services they know, is told by the socket's network namespace. They end with this process.
#include <arpa/inet.h>
#include <linux/btf.h>
#include <linux/mount.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <map>
#include <memory>
#include <mutex>

#include "bpf.h"
#include "net_held.h"
#include "net_internal.h"
#include "net_rtnl.h"

extern "C" {
#include "../runtime/json.h"
}

#ifndef SO_NETNS_COOKIE
#define SO_NETNS_COOKIE 71
#endif

namespace {

constexpr uint32_t kMostNamespaces = 16384;
constexpr uint32_t kMostEntries = 65536;  // services and backends; of a service without room the packets are translated

struct Address {  // of IPv4 as ::ffff:a.b.c.d
  uint32_t words[4];
};

// Slot 0 has the number of backends, the others have one each.
struct Key {
  uint32_t table;
  uint32_t slot;
  Address address;
};

Address AddressOf(const std::string& text) {
  std::vector<uint8_t> bytes = ParseAddress(text);
  Address a = {};
  if (bytes.size() == 4) a.words[2] = htonl(0xffff);
  memcpy(reinterpret_cast<uint8_t*>(&a) + sizeof a - bytes.size(), bytes.data(), bytes.size());
  return a;
}

// A table whose entries belong to sockets and end with them. The kernel wants types for it: an int, and four of them.
Fd SocketTable() {
  struct {
    struct btf_header header;
    struct btf_type integer;
    uint32_t bits;
    struct btf_type address;
    struct btf_array array;
    char names[1];
  } __attribute__((packed)) types = {};
  types.header = {BTF_MAGIC, BTF_VERSION, 0, sizeof types.header, 0, 0, 0, sizeof types.names};
  types.header.type_len = types.header.str_off = offsetof(decltype(types), names) - sizeof types.header;
  types.integer.info = BTF_KIND_INT << 24;
  types.integer.size = sizeof(uint32_t);
  types.bits = 32;
  types.address.info = BTF_KIND_ARRAY << 24;
  types.array = {1, 1, 4};
  union bpf_attr a = {};
  a.btf = reinterpret_cast<uintptr_t>(&types);
  a.btf_size = sizeof types;
  Fd btf(Bpf(BPF_BTF_LOAD, a));
  a = {};
  a.map_type = BPF_MAP_TYPE_SK_STORAGE;
  a.map_flags = BPF_F_NO_PREALLOC;
  a.key_size = sizeof(uint32_t);
  a.value_size = sizeof(Address);
  a.btf_fd = btf.get();
  a.btf_key_type_id = 1;
  a.btf_value_type_id = 2;
  return Fd(btf.get() < 0 ? -1 : Bpf(BPF_MAP_CREATE, a));
}

// The root of the control groups of version 2, whether or not it is mounted anywhere.
Fd ControlGroups() {
  Fd context(syscall(SYS_fsopen, "cgroup2", FSOPEN_CLOEXEC));
  if (context.get() < 0 || syscall(SYS_fsconfig, context.get(), FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) < 0) return Fd();
  return Fd(syscall(SYS_fsmount, context.get(), FSMOUNT_CLOEXEC, 0));
}

constexpr int At(size_t word) { return static_cast<int>(word * sizeof(uint32_t)); }

class Connects {
 public:
  // False if the kernel cannot or may not do it.
  bool open() {
    namespaces_ = BpfTable(sizeof(uint64_t), sizeof(uint32_t), kMostNamespaces);
    services_ = BpfTable(sizeof(Key), sizeof(Address), kMostEntries);
    asked_ = SocketTable();
    groups_ = ControlGroups();
    if (namespaces_.get() < 0 || services_.get() < 0 || asked_.get() < 0 || groups_.get() < 0 || CookieHere() == 0) return false;
    bool ok = true;
    for (bool v6 : {true, false}) {
      // First what tells of the address that was asked for, so that it is never missing.
      ok = attach(peer(v6), v6 ? BPF_CGROUP_INET6_GETPEERNAME : BPF_CGROUP_INET4_GETPEERNAME) &&
           attach(connect(v6), v6 ? BPF_CGROUP_INET6_CONNECT : BPF_CGROUP_INET4_CONNECT);
    }
    return ok;  // there may be no IPv6
  }

  // From now on sockets of the namespace know the services of this table; 0: of none.
  void use(const std::string& netns, uint32_t table) {
    uint64_t cookie = 0;
    if (table != 0) {
      EnterNetns(netns);
      cookie = CookieHere();
    }
    std::lock_guard lock(mutex_);
    auto known = cookies_.find(netns);
    if (known != cookies_.end() && known->second != cookie) {
      BpfRemove(namespaces_.get(), &known->second);
      cookies_.erase(known);
    }
    if (cookie != 0 && BpfPut(namespaces_.get(), &cookie, &table)) cookies_[netns] = cookie;
  }

  // `before`: how many backends the service had.
  void set(uint32_t table, const std::string& address, uint32_t before, const std::vector<Address>& backends) {
    Key key = {table, 0, AddressOf(address)};
    uint32_t now = backends.size();
    auto count = [&] {
      Address a = {{now, 0, 0, 0}};
      key.slot = 0;
      if (now == 0) BpfRemove(services_.get(), &key);
      else if (!BpfPut(services_.get(), &key, &a)) now = 0;
    };
    if (now < before) count();
    for (const Address& b : backends) {
      key.slot++;
      if (!BpfPut(services_.get(), &key, &b)) now = 0;
    }
    count();
    for (key.slot = backends.size() + 1; key.slot <= before; key.slot++) BpfRemove(services_.get(), &key);
  }

 private:
  // Of the namespace that the calling thread is in: a number that no other one ever gets. 0: the kernel has none.
  static uint64_t CookieHere() {
    uint64_t cookie = 0;
    socklen_t size = sizeof cookie;
    Fd any(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
    return getsockopt(any.get(), SOL_SOCKET, SO_NETNS_COOKIE, &cookie, &size) == 0 ? cookie : 0;
  }

  bool attach(const Fd& program, enum bpf_attach_type type) {
    union bpf_attr a = {};
    a.link_create.prog_fd = program.get();
    a.link_create.target_fd = groups_.get();
    a.link_create.attach_type = type;
    links_.emplace_back(program.get() < 0 ? -1 : Bpf(BPF_LINK_CREATE, a));
    return links_.back().get() >= 0;
  }

  static size_t Word(bool v6, size_t i) {
    return v6 ? offsetof(struct bpf_sock_addr, user_ip6) + At(i) : offsetof(struct bpf_sock_addr, user_ip4);
  }

  // Exchanges the address in the context (r6) for the one that r9 points to.
  static void Exchange(BpfCode& c, bool v6) {
    for (size_t i = v6 ? 0 : 3; i < 4; i++) {
      c.load(BPF_W, BPF_REG_1, BPF_REG_9, At(i));
      c.store(BPF_W, BPF_REG_6, Word(v6, i), BPF_REG_1);
    }
  }

  // Finds what was asked for with the socket, in r0.
  void recall(BpfCode& c, int helper, int32_t flags) {
    c.table(BPF_REG_1, asked_.get());
    c.load(BPF_DW, BPF_REG_2, BPF_REG_6, offsetof(struct bpf_sock_addr, sk));
    c.set(BPF_REG_3, 0);
    c.set(BPF_REG_4, flags);
    c.call(helper);
  }

  Fd connect(bool v6) {
    constexpr int kCookie = -8, kKey = kCookie - static_cast<int>(sizeof(Key));
    constexpr int kSlot = kKey + static_cast<int>(offsetof(Key, slot)), kAddress = kKey + static_cast<int>(offsetof(Key, address));
    BpfCode c;
    BpfCode::Place foreign, other;
    c.copy(BPF_REG_6, BPF_REG_1);
    c.load(BPF_W, BPF_REG_1, BPF_REG_6, offsetof(struct bpf_sock_addr, protocol));
    c.jump(BPF_JNE, BPF_REG_1, IPPROTO_TCP, foreign);
    c.copy(BPF_REG_1, BPF_REG_6);
    c.call(BPF_FUNC_get_netns_cookie);
    c.store(BPF_DW, BPF_REG_10, kCookie, BPF_REG_0);
    c.lookUp(namespaces_.get(), kCookie, foreign);
    c.load(BPF_W, BPF_REG_1, BPF_REG_0, 0);
    c.store(BPF_W, BPF_REG_10, kKey, BPF_REG_1);
    c.put(BPF_W, BPF_REG_10, kSlot, 0);
    for (size_t i = 0; i < 4; i++)
      if (v6 || i == 3) {
        c.load(BPF_W, BPF_REG_1, BPF_REG_6, Word(v6, i));
        c.store(BPF_W, BPF_REG_10, kAddress + At(i), BPF_REG_1);
      } else {
        c.put(BPF_W, BPF_REG_10, kAddress + At(i), i == 2 ? htonl(0xffff) : 0);
      }
    c.lookUp(services_.get(), kKey, other);
    c.load(BPF_W, BPF_REG_7, BPF_REG_0, 0);
    c.call(BPF_FUNC_get_prandom_u32);
    c.rest(BPF_REG_0, BPF_REG_7);
    c.plus(BPF_REG_0, 1);
    c.store(BPF_W, BPF_REG_10, kSlot, BPF_REG_0);
    c.lookUp(services_.get(), kKey, other);
    c.copy(BPF_REG_9, BPF_REG_0);
    recall(c, BPF_FUNC_sk_storage_get, BPF_SK_STORAGE_GET_F_CREATE);
    c.jump(BPF_JEQ, BPF_REG_0, 0, foreign);
    for (size_t i = 0; i < 4; i++) {
      c.load(BPF_W, BPF_REG_1, BPF_REG_10, kAddress + At(i));
      c.store(BPF_W, BPF_REG_0, At(i), BPF_REG_1);
    }
    Exchange(c, v6);
    c.exit(1);
    c.here(other);  // a socket may connect a second time
    recall(c, BPF_FUNC_sk_storage_delete, 0);
    c.here(foreign);
    c.exit(1);
    return c.load(BPF_PROG_TYPE_CGROUP_SOCK_ADDR, v6 ? BPF_CGROUP_INET6_CONNECT : BPF_CGROUP_INET4_CONNECT);
  }

  Fd peer(bool v6) {
    BpfCode c;
    BpfCode::Place same;
    c.copy(BPF_REG_6, BPF_REG_1);
    recall(c, BPF_FUNC_sk_storage_get, 0);
    c.jump(BPF_JEQ, BPF_REG_0, 0, same);
    c.copy(BPF_REG_9, BPF_REG_0);
    Exchange(c, v6);
    c.here(same);
    c.exit(1);
    return c.load(BPF_PROG_TYPE_CGROUP_SOCK_ADDR, v6 ? BPF_CGROUP_INET6_GETPEERNAME : BPF_CGROUP_INET4_GETPEERNAME);
  }

  Fd namespaces_, services_, asked_, groups_;
  std::vector<Fd> links_;
  std::mutex mutex_;
  std::map<std::string, uint64_t> cookies_;  // by the path of the namespace, which may be gone when it has to be forgotten
};

// `text`: [[address, number of backends before, [backends]], ...]
void SetAll(Connects& connects, uint32_t table, const std::string& text) {
  struct Arena : arena {
    Arena() : arena() {}
    ~Arena() { arena_free(this); }
  } memory;
  struct err e = {};
  const struct json* list = json_parse(&memory, text.data(), text.size(), "services", &e);
  if (!list) Fail(EINVAL, "bpf", "", "services", e.msg);
  J_EACH(service, list) {
    const struct json *address = j_items(service), *before = address->next;
    std::vector<Address> backends;
    J_EACH(b, before->next) backends.push_back(AddressOf(j_str(b)));
    connects.set(table, j_str(address), j_int(before, 0), backends);
  }
}

}  // namespace

// netConnects() -> { use(netns, table), set(table, services as JSON), close() }, or null if the kernel cannot or may not do it.
Napi::Value NetConnects(const Napi::CallbackInfo& info) {
  return OpenHeld<Connects>(
      info.Env(), [](Connects& c) { return c.open(); },
      [](auto add) {
        add("use", [](auto& c, const Napi::CallbackInfo& i) {
          std::string netns = i[0].ToString();
          uint32_t table = i[1].ToNumber();
          return RunOnThread(i.Env(), [c, netns, table] { if (c) c->use(netns, table); }, Nothing);
        });
        add("set", [](auto& c, const Napi::CallbackInfo& i) {
          uint32_t table = i[0].ToNumber();
          std::string services = i[1].ToString();
          return RunOnThread(i.Env(), [c, table, services] { if (c) SetAll(*c, table, services); }, Nothing);
        });
      });
}
