#pragma once
#include <napi.h>
#include <spawn.h>

void RegisterProcess(Napi::Env env, Napi::Object exports);  // process.cc: spawn, pidfd, descriptors, mounts, seccomp
void RegisterFiles(Napi::Env env, Napi::Object exports);    // files.cc: batched small file I/O
void RegisterNet(Napi::Env env, Napi::Object exports);      // net.cc: namespaces, rtnetlink, nftables, sockets in a namespace
void RegisterSystemd(Napi::Env env, Napi::Object exports);  // systemd.cc: the service manager

// Attributes for a program that outlives this one: a session of its own, and no signal blocked or ignored.
void InitDetached(posix_spawnattr_t* attributes);  // process.cc
