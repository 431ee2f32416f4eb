// Finds out when the data stores of a running container write what they have acknowledged.
import { mayRunRedis, type StoreServer, type StoreSettings, storeSettings } from '../../common/rules/store-settings.js'
import type { ContainerServers } from './container-servers.js'
import { UNKNOWN } from './shell-script.js'

/** How many configuration files and directories of one container are read. */
const READS_MAX = 100

/** What is read of a container. */
export type InspectedContainer = Pick<ContainerServers, 'expected' | 'running' | 'locate' | 'configuration'> & {
  readonly container: {
    readonly record: Pick<ContainerServers['container']['record'], 'path' | 'args' | 'config' | 'mounts'>
  }
}

/** Reads the settings from the container's command, scripts, variables and files. It sends the stores nothing. */
export async function readStoreSettings(inspected: InspectedContainer): Promise<StoreSettings[] | null> {
  const { path, args, config, mounts } = inspected.container.record
  const container = { image: config.Image ?? '', words: [path, ...args], env: config.Env ?? [] }
  if (!mounts.some(({ type, rw }) => type === 'volume' && rw) && !mayRunRedis(container)) return null
  const servers = await serversOf(inspected)
  const files = new Map<string, string | null>()
  for (;;) {
    const missing = new Set<string>()
    const read = (file: string): string | null => {
      if (!files.has(file) && files.size + missing.size < READS_MAX) missing.add(file)
      return files.get(file) ?? null
    }
    const stores = storeSettings({ ...container, servers, read })
    if (missing.size === 0) return Promise.all(stores.map((store) => withMountPoint(inspected, store)))
    for (const file of missing) files.set(file, (await inspected.configuration(file))?.replace(/^\uFEFF/, '') ?? null)
  }
}

/** Returns the servers that run or, if none of their kind does yet, that the command is certain to start. */
async function serversOf(inspected: InspectedContainer): Promise<StoreServer[]> {
  const [{ servers }, running] = [await inspected.expected(true), await inspected.running()]
  const starting = servers.filter(({ kind, isCertain }) => isCertain && !running.some((other) => other.kind === kind))
  return [...running, ...starting].map(({ kind, directory }): StoreServer => {
    const ofKind = servers.filter((server) => server.kind === kind)
    const matching = ofKind.length > 1 ? ofKind.filter((server) => server.directory === directory) : ofKind
    const start = matching.length === 1 ? matching[0]!.start : undefined
    return { kind, args: start?.args ?? null, ...(start && { cwd: start.cwd }), directory }
  })
}

/** Replaces the directory with the target of its mount, which the managers can compare despite symbolic links. */
async function withMountPoint(inspected: InspectedContainer, store: StoreSettings): Promise<StoreSettings> {
  if (store.directory === '' || store.directory.includes(UNKNOWN)) return { ...store, directory: '' }
  return { ...store, directory: (await inspected.locate(store.directory))?.mount.destination ?? store.directory }
}
