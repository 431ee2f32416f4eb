import { hash } from 'node:crypto'
import { join } from 'node:path'
import { stringifyJson } from '../common/exact-json.js'
import {
  type ContainerRuntimeOptions,
  createContainerRuntime,
  defaultSeccompProfile,
  native,
} from '../runtime/index.js'
import type { Engine, EngineModules, EngineOptions } from './contract.js'
import { assembleEngine } from './engine.js'
import { readHostInfo } from './host-info.js'
import { PluginService, type PluginServiceModules } from './plugins/plugins.js'
import { PluginProcesses } from './plugins/process.js'
import { CAPABILITIES } from './spec/capabilities.js'

export * from './api-types.js'
export { parseDetachKeys } from './attach/detach-keys.js'
export { generateName } from './container/name-generator.js'
export type { HostMounts } from './context.js'
export * from './contract.js'
export { checkDeviceRequests } from './devices/device-requests.js'
export { archiveInTree, listInTree, statInTree, type Tree } from './files/tree-files.js'
export { DEVICE_LIMITS, UPDATABLE_FIELDS } from './lifecycle/update.js'
export { checkLogDriver, LOG_DRIVERS } from './logs/drivers.js'
export { type LogFile, openNewer } from './logs/files.js'
export { resolveInRoot } from './mounts/resolve-in-root.js'
export { removeMount } from './mounts/shared-memory.js'
export { multipleEndpointsMessage } from './network/endpoints.js'
export { formatLinks, linkNames } from './network/links.js'
export type { PluginPrivilege } from './plugins/config.js'
export { PluginService, type PluginView } from './plugins/plugins.js'
export { BUILT_IN_RUNTIMES, runtimeProgram } from './process/oci-runtime.js'
export { containersOnDisk, reconcileContainerRecords } from './repair.js'
export { memoryUnreclaimable, memoryUsed, readCgroupStats } from './stats/index.js'
export { parseFlat } from './stats/parse.js'

/** Increment when the same profile compiles to another filter, or the files of the on-disk cache change their format. */
const FILTER_COMPILER = 3

const shimOptions = (
  o: Pick<EngineOptions, 'dataRoot' | 'dataRootId' | 'nativeDir'>,
  execRoot: string,
): ContainerRuntimeOptions => ({
  execRoot,
  shimPath: join(o.nativeDir, 'shoal-shim'),
  dataRoot: { path: o.dataRoot, id: o.dataRootId ?? '' },
})

/** Creates the service for managed plugins, with the real shim. Their run directories are beside those of containers. */
export function createPlugins(
  options: {
    readonly dataRoot: string
    readonly dataRootId?: string
    readonly execRoot: string
    readonly nativeDir: string
    readonly cgroupParent: string
    readonly runtime: () => Promise<string | null>
    readonly liveRestore: () => boolean
  },
  modules: Pick<PluginServiceModules, 'clock' | 'logger' | 'distribution' | 'plugins' | 'driversInUse' | 'publish'>,
): PluginService {
  const calls = native()
  const runtime = createContainerRuntime(shimOptions(options, join(options.execRoot, 'plugin-shims')), {
    clock: modules.clock,
    logger: modules.logger,
    native: calls,
  })
  return new PluginService(
    { root: join(options.dataRoot, 'plugins'), liveRestore: options.liveRestore },
    {
      ...modules,
      processes: new PluginProcesses(options, {
        clock: modules.clock,
        logger: modules.logger,
        runtime,
        mounts: calls,
        facts: readHostInfo(),
      }),
    },
  )
}

/** Creates the engine with the real shim and addon. It has to be started before use. */
export function createEngine(options: EngineOptions, modules: EngineModules): Engine {
  const calls = native()
  return assembleEngine(options, modules, {
    runtime: createContainerRuntime(shimOptions(options, options.execRoot), {
      clock: modules.clock,
      logger: modules.logger.child({ component: 'shims' }),
      freezer: modules.volumes.freezer,
      native: calls,
    }),
    mounts: calls,
    compileSeccomp: (profile, capabilities) =>
      calls.seccompCompile(
        stringifyJson(profile === 'default' ? defaultSeccompProfile(capabilities) : profile),
        capabilities,
      ),
    // The profile is hashed with every condition met and with none, so a changed rule shows in one of them.
    seccompVersion: hash(
      'sha256',
      JSON.stringify([FILTER_COMPILER, defaultSeccompProfile(CAPABILITIES), defaultSeccompProfile([])]),
    ),
  })
}
export { resolveUser } from './spec/user.js'
