// Tracks this process's nftables changes, and pauses the monitor's subscription during them.
//
// With any subscriber, the kernel builds a notification for each element changed in any namespace, which costs more
// than the changes themselves. So the monitor unsubscribes while containers' tables are written. The generation ID
// shows afterwards whether a change in the daemon's own namespace was missed.
#pragma once
#include <stdint.h>

// A scope guard for one change of the ruleset.
class NftChange {
 public:
  // `host`: in the daemon's own namespace. The monitor stays subscribed then, so that the change is recognized as ours.
  explicit NftChange(bool host);
  ~NftChange();
  NftChange(const NftChange&) = delete;
  NftChange& operator=(const NftChange&) = delete;
  // Call between the parts of a long change, to check for missed events.
  void checkMissed();

 private:
  bool host_;
};

// Sequence numbers of the NFT_MSG_GETGEN requests sent when the subscription changes. Replies arrive in order with the
// notifications.
enum NftGenRequest : uint32_t { kUnsubscribed = 1, kSubscribed = 2 };

// Subscribes a bound netfilter socket to nftables events. Returns false with errno set.
bool NftSubscribe(int socket);
// Call before closing the socket.
void NftUnsubscribe(int socket);
