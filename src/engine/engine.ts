import { join } from 'node:path'
import { newObjectId } from '../common/index.js'
import { type ContainerRuntime, type Digest, type RootfsPlan, removeEmptyCgroup } from '../runtime/index.js'
import { ContainerIndex } from './container/container-index.js'
import { RecordStore } from './container/record.js'
import { Containers } from './container-service.js'
import type { EngineContext, HostMounts } from './context.js'
import type { Engine, EngineModules, EngineOptions } from './contract.js'
import { CdiRegistry } from './devices/cdi-registry.js'
import { deviceInventory } from './devices/device-requests.js'
import { EventHub } from './events.js'
import { openContainersDir } from './files/dockerd-layout.js'
import { ImageFiles } from './files/image-files.js'
import { readHostInfo } from './host-info.js'
import { deployerBuildsParent } from './lifecycle/build-cgroup.js'
import { killBuildCommands, openBuildNetwork, runBuildCommand } from './lifecycle/build-command.js'
import { GarbageCollector } from './lifecycle/garbage-collector.js'
import { prepareRootDir } from './lifecycle/launch.js'
import { recover } from './lifecycle/recovery.js'
import { sweepRemoved } from './lifecycle/removal.js'
import { shutdownContainers } from './lifecycle/shutdown.js'
import { LogPlugins } from './logs/log-plugins.js'
import { guardVolumes } from './mounts/volume-guard.js'
import { AppArmor } from './security/apparmor.js'
import { PasswdCache } from './security/passwd-cache.js'
import { type CompileSeccomp, SeccompFilters } from './security/seccomp-filters.js'
import { Selinux } from './security/selinux.js'

/** The native parts of the engine. They are passed in, so that tests can replace them. */
export interface NativeDeps {
  readonly runtime: ContainerRuntime
  readonly compileSeccomp: CompileSeccomp
  readonly mounts: HostMounts
  /** Changes when the compiler or the default profile does. */
  readonly seccompVersion: string
}

/** Wires up the engine. Containers work only after `start`. */
export function assembleEngine(options: EngineOptions, modules: EngineModules, native: NativeDeps): Engine {
  const logger = modules.logger.child({ component: 'engine' })
  const hub = new EventHub(modules.clock)
  const store = new RecordStore({ path: join(options.dataRoot, 'engine'), scratchDir: options.execRoot })
  const registry = new ContainerIndex()
  const ctx: EngineContext = {
    ...modules,
    logger,
    options,
    runtime: native.runtime,
    store,
    registry,
    logPlugins: new LogPlugins({ ...modules, logger, store, registry }),
    hub,
    facts: readHostInfo(),
    cdi: new CdiRegistry(() => options.cdiSpecDirs ?? []),
    accounts: new PasswdCache(modules.snapshots),
    mounts: native.mounts,
    sweeper: new GarbageCollector(modules.clock, (removed) => sweepRemoved(ctx, removed)),
    seccomp: new SeccompFilters(
      join(options.dataRoot, 'cache', 'seccomp'),
      native.seccompVersion,
      native.compileSeccomp,
      logger,
    ),
    apparmor: new AppArmor(logger),
    selinux: new Selinux(options.selinux === true, modules.rng),
  }
  let state: 'new' | 'started' | 'stopped' = 'new'
  let offImages: (() => void) | null = null
  let offVolumes: (() => void) | null = null
  const imageFiles = new ImageFiles()
  /** Keeps the layers of an image while they are read. */
  const withLayers = async <T>(id: Digest, read: (plan: RootfsPlan) => Promise<T>): Promise<T> => {
    const key = newObjectId()
    const plan = await modules.snapshots.prepare(key, id, { isBare: true, isSynced: false })
    return read(plan).finally(() => modules.snapshots.remove(key))
  }

  return {
    containers: new Containers(ctx),
    events: hub,
    images: modules.images,
    volumes: guardVolumes(modules.volumes, ctx.registry),
    networks: modules.networks,

    async confinement() {
      const { apparmor, selinux } = ctx
      const hasProfile = apparmor.isEnabled && apparmor.warning === ''
      return {
        modules: [...(hasProfile ? (['apparmor'] as const) : []), ...(selinux.isEnabled ? (['selinux'] as const) : [])],
        warnings: [apparmor.warning, selinux.warning].filter((t) => t !== ''),
      }
    },

    imageAccounts: ({ id }) => withLayers(id, (plan) => ctx.accounts.get(plan)),

    imageFiles: ({ id }, selection) => withLayers(id, ({ lower }) => imageFiles.digests(lower, selection)),

    logDrivers: () => ctx.logPlugins.drivers(),

    devices: () => deviceInventory(ctx.cdi),

    runBuildCommand: (command, o) => runBuildCommand(ctx, command, o),
    openBuildNetwork: (stack) => openBuildNetwork(ctx, stack),

    async start() {
      if (state !== 'new') return
      state = 'started'
      await Promise.all([openContainersDir(options.dataRoot), prepareRootDir(options.execRoot)])
      const records = await ctx.store.open()
      await killBuildCommands(ctx)
      offImages = modules.images.onEvent(({ action, id, name, labels }) =>
        hub.publish({
          type: 'image',
          action,
          actorId: id,
          attributes: { ...labels, name },
          scope: 'local',
        }),
      )
      offVolumes = modules.volumes.onCreate(({ name, driver }) =>
        hub.publish({ type: 'volume', action: 'create', actorId: name, attributes: { driver }, scope: 'local' }),
      )
      if (ctx.selinux.warning !== '') logger.warn(ctx.selinux.warning)
      // Containers that start meanwhile wait for the profile.
      await Promise.all([recover(ctx, records), ctx.apparmor.start()])
      ctx.logPlugins.start()
      // Not fatal, since only a running daemon can install the plugin.
      await ctx.logPlugins
        .check(options.logDriver)
        .catch((caught: Error) => logger.warn('the default log driver is unavailable', { error: caught.message }))
    },

    async stop() {
      if (state !== 'started') return
      state = 'stopped'
      await shutdownContainers(ctx)
      await ctx.logPlugins.stop()
      offImages?.()
      offVolumes?.()
      await ctx.sweeper.flush()
      await removeEmptyCgroup(deployerBuildsParent(options.cgroupParent))
      await removeEmptyCgroup(options.cgroupParent)
      await modules.networks.stop()
      await ctx.store.close()
    },
  }
}
