// The first step of a daemon's start: checks the host and the data root, and claims the directories and cgroups.
import { join } from 'node:path'
import type { SystemInfo } from '../api/index.js'
import { systemClock, systemRng } from '../common/index.js'
import type { RootLogger } from '../common/log.js'
import type { Engine } from '../engine/index.js'
import type { ClusterNode } from '../node/index.js'
import { nodeMemoryCgroup, nodePids, nodeResources } from '../worker/index.js'
import { deprioritizeBackgroundPrograms } from './background-programs.js'
import { claimCgroups } from './cgroup-parent.js'
import { backgroundGroup, reserveForSystem } from './cgroup-reservation.js'
import { openCgroups } from './cgroups.js'
import { addressPools } from './component-options.js'
import { checkInherited } from './listen.js'
import type { DaemonOptions } from './options.js'
import { checkMappedMounts, checkOverlay } from './overlayfs-probe.js'
import { effectiveProxies, useProxies } from './proxies.js'
import { checkDataRoot } from './repair/index.js'
import { stateDirOf } from './state-dir.js'
import { systemInfo } from './system-info.js'
import { userMapsOf } from './user-remap.js'

export type Mutable<T> = { -readonly [K in keyof T]: T[K] }

/** What all components get of the host. */
export type Host = Awaited<ReturnType<typeof prepareHost>>

/** The cluster node, for the components that are built before it. */
export interface NodeLink {
  /** Null while the engine starts. */
  cluster: ClusterNode | null
  isStarted: boolean
}

/** `top` is the directory of the installation. `confinement` is only called once the engine exists. */
export async function prepareHost(
  o: DaemonOptions,
  top: string,
  logger: RootLogger,
  confinement: Engine['confinement'],
) {
  checkInherited(o)
  const clock = systemClock
  const rng = systemRng
  const proxies = effectiveProxies(o.proxies, process.env)
  useProxies(proxies, process.env)
  const pools = addressPools(o)
  const nativeDir = join(top, 'build/native')
  const damageWarnings = await checkDataRoot(o.dataRoot, logger)
  const users = await userMapsOf(o.usernsRemap, logger)
  await checkOverlay(o.dataRoot, join(nativeDir, 'shoal-layer'))
  if (users) await checkMappedMounts(o.dataRoot, join(nativeDir, 'shoal-layer'), users)
  const facts: Mutable<SystemInfo> = await systemInfo(o, top, clock.now(), pools, confinement, users !== null)
  const { host } = facts
  facts.host = () => host().then((found) => ({ ...found, warnings: [...damageWarnings, ...found.warnings] }))
  const modules = (component: string) => ({ clock, rng, logger: logger.child({ component }) })
  const execRoot = await stateDirOf(o.execRoot, { path: o.dataRoot, id: facts.id }, logger)
  const cgroups = await claimCgroups(openCgroups(o, nativeDir, logger), { ...o, stateDir: execRoot }, clock)
  facts.resources = await nodeResources(cgroups.parent)
  facts.memoryCgroup = await nodeMemoryCgroup(cgroups.parent, facts.resources.memoryBytes)
  const cpus = facts.resources.nanoCpus / 1e9
  const capacity = { memoryBytes: facts.resources.memoryBytes, pids: await nodePids(cgroups.parent) }
  const allocatable = await reserveForSystem(
    { ...o, cgroupParent: cgroups.parent, stateDir: execRoot, capacity, cpus },
    logger,
  )
  await deprioritizeBackgroundPrograms(allocatable && backgroundGroup(cgroups.parent), clock, logger)
  return {
    o,
    top,
    logger,
    clock,
    rng,
    modules,
    proxies,
    nativeDir,
    users,
    facts,
    execRoot,
    cgroups,
    cpus,
    capacity,
    allocatable,
  }
}
