import type { ContainerRuntime } from '../runtime/index.js'
import type { ContainerIndex } from './container/container-index.js'
import type { RecordStore } from './container/record.js'
import type { EngineModules, EngineOptions } from './contract.js'
import type { CdiRegistry } from './devices/cdi-registry.js'
import type { EventHub } from './events.js'
import type { HostInfo } from './host-info.js'
import type { GarbageCollector } from './lifecycle/garbage-collector.js'
import type { LogPlugins } from './logs/log-plugins.js'
import type { AppArmor } from './security/apparmor.js'
import type { PasswdCache } from './security/passwd-cache.js'
import type { SeccompFilters } from './security/seccomp-filters.js'
import type { Selinux } from './security/selinux.js'

/** The addon's calls that the engine needs. */
export interface HostMounts {
  mount(request: {
    readonly source: string
    readonly target: string
    readonly type: string
    readonly flags: number
    readonly data: string
  }): Promise<void>
  umount(target: string, flags: number): Promise<void>
  /**
   * Creates a user namespace with these contents of /proc/PID/uid_map and gid_map. Returns a descriptor that the caller
   * has to close.
   */
  usernsOpen(maps: { readonly uid_map: string; readonly gid_map: string }): Promise<number>
}

/** The dependencies shared by all parts of the engine. Created once, in engine.ts. */
export interface EngineContext extends EngineModules {
  readonly options: EngineOptions
  readonly runtime: ContainerRuntime
  readonly store: RecordStore
  readonly registry: ContainerIndex
  readonly hub: EventHub
  readonly facts: HostInfo
  readonly cdi: CdiRegistry
  readonly seccomp: SeccompFilters
  readonly apparmor: AppArmor
  readonly selinux: Selinux
  readonly accounts: PasswdCache
  readonly mounts: HostMounts
  readonly logPlugins: LogPlugins
  readonly sweeper: GarbageCollector
}
