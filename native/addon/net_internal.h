// Calls of each net_*.cc topic, registered by net.cc.
#pragma once
#include <napi.h>

Napi::Value UsernsOpen(const Napi::CallbackInfo& info);
Napi::Value NetnsCreate(const Napi::CallbackInfo& info);
Napi::Value NetnsDelete(const Napi::CallbackInfo& info);
Napi::Value NetSysctl(const Napi::CallbackInfo& info);
Napi::Value NetSocket(const Napi::CallbackInfo& info);
Napi::Value NetSockets(const Napi::CallbackInfo& info);
Napi::Value NetLink(const Napi::CallbackInfo& info);
Napi::Value NetFastPath(const Napi::CallbackInfo& info);
Napi::Value NetLinks(const Napi::CallbackInfo& info);
Napi::Value NetAddresses(const Napi::CallbackInfo& info);
Napi::Value NetRoutes(const Napi::CallbackInfo& info);
Napi::Value NetNeighbours(const Napi::CallbackInfo& info);
Napi::Value NetNftSend(const Napi::CallbackInfo& info);
Napi::Value NetNftGet(const Napi::CallbackInfo& info);
Napi::Value NetGeneric(const Napi::CallbackInfo& info);
Napi::Value NetBatch(const Napi::CallbackInfo& info);
Napi::Value NetAddressVersion(const Napi::CallbackInfo& info);
Napi::Value NetNftWatch(const Napi::CallbackInfo& info);
Napi::Value NetConntrackList(const Napi::CallbackInfo& info);
Napi::Value NetConntrackDelete(const Napi::CallbackInfo& info);
Napi::Value NetRelay(const Napi::CallbackInfo& info);
Napi::Value LocalListen(const Napi::CallbackInfo& info);
Napi::Value LocalRequest(const Napi::CallbackInfo& info);
