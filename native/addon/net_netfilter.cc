#include "net_netfilter.h"

#include <sys/stat.h>

#include <map>
#include <memory>
#include <mutex>

namespace {

struct CachedSocket {
  dev_t device;
  ino_t inode;  // of the namespace: the same path may be bound to another one later
  std::mutex mutex;
  bool stale = false;  // replies to a failed request may still be queued
  NlSocket socket{NETLINK_NETFILTER};
};

struct SocketCache {
  std::mutex mutex;
  std::map<std::string, std::shared_ptr<CachedSocket>> cached;
};
SocketCache& Cache() {
  static SocketCache* all = new SocketCache;
  return *all;
}

struct stat Stat(const std::string& netns) {
  struct stat st = {};
  if (stat(netns.empty() ? "/proc/thread-self/ns/net" : netns.c_str(), &st) < 0) Fail(errno, "stat", netns, "namespace");
  return st;
}

bool IsOf(const CachedSocket& cached, const struct stat& st) { return cached.device == st.st_dev && cached.inode == st.st_ino; }

std::shared_ptr<CachedSocket> Find(const std::string& netns) {
  struct stat st = Stat(netns);
  SocketCache& all = Cache();
  {
    std::unique_lock lock(all.mutex);
    auto it = all.cached.find(netns);
    if (it != all.cached.end() && IsOf(*it->second, st)) return it->second;
  }
  EnterNetns(netns);
  auto created = std::make_shared<CachedSocket>();
  created->device = st.st_dev;
  created->inode = st.st_ino;
  std::shared_ptr<CachedSocket> old;  // closed after the lock is released
  std::unique_lock lock(all.mutex);
  // If the namespace was deleted meanwhile, nothing would ever close this socket.
  if (!IsOf(*created, Stat(netns))) Fail(ENOENT, "stat", netns, "namespace");
  std::shared_ptr<CachedSocket>& slot = all.cached[netns];
  old.swap(slot);
  return slot = created;
}

}  // namespace

void WithNetfilter(const std::string& netns, const std::function<void(NlSocket&)>& work) {
  for (;;) {
    std::shared_ptr<CachedSocket> cached = Find(netns);
    std::unique_lock lock(cached->mutex);
    if (cached->stale) continue;
    try {
      return work(cached->socket);
    } catch (...) {
      cached->stale = true;
      NetfilterForget(netns);
      throw;
    }
  }
}

void NetfilterForget(const std::string& netns) {
  std::shared_ptr<CachedSocket> old;
  SocketCache& all = Cache();
  std::unique_lock lock(all.mutex);
  auto it = all.cached.find(netns);
  if (it == all.cached.end()) return;
  old.swap(it->second);
  all.cached.erase(it);
  lock.unlock();
}
