import { join } from 'node:path'
import type { Int64 } from '../../common/int64.js'
import type { ContainerSource, HostConfig, ImageSource, MountSource, Skipped } from '../contract.js'
import { listIfExists, millisOf, readJson, stringMap } from '../files.js'

/** What docker's stores know of a container beside its own record. */
export interface ContainerLayers {
  readonly images: readonly ImageSource[]
  /** The storage driver that a container's record must name; null for any. */
  readonly driver: string | null
  /** The image's id in Shoal, from the id that docker uses. */
  imageOf(dockerId: string): string | null
  /** The upper directory of the container's overlay; null if there is none. */
  upperOf(containerId: string): Promise<string | null>
}

/** Fields of HostConfig that are for other systems, or whose value leaves the choice to the engine. */
const IGNORED_FIELDS = [
  'CpuCount',
  'CpuPercent',
  'IOMaximumIOps',
  'IOMaximumBandwidth',
  'ContainerIDFile',
  'ConsoleSize',
]
const USUAL_RUNTIMES = ['runc', 'io.containerd.runc.v2', 'io.containerd.runtime.v1.linux']
const TASK_LABEL = 'com.docker.swarm.task.id'

interface Endpoint {
  readonly IPAMConfig?: object | null
  readonly Links?: string[] | null
  readonly Aliases?: string[] | null
  readonly DriverOpts?: object | null
  readonly GwPriority?: Int64
  readonly DesiredMacAddress?: string
}

interface MountRecord {
  readonly Type?: string
  readonly Name?: string
  readonly Source?: string
  readonly Destination: string
  readonly Relabel?: string
  readonly RW?: boolean
  readonly Spec?: { readonly Source?: string }
}

/** A container's config.v2.json. */
export interface ContainerRecord {
  readonly ID: string
  readonly Name: string
  readonly Created: string
  readonly Image: string
  readonly Driver: string
  readonly Config: Readonly<Record<string, unknown>> & { readonly Image?: string; readonly Labels?: unknown }
  readonly State: {
    readonly Running?: boolean
    readonly Pid?: number
    readonly Dead?: boolean
    readonly RemovalInProgress?: boolean
    readonly ExitCode?: number
    readonly OOMKilled?: boolean
    readonly Error?: string
    readonly StartedAt?: string
    readonly FinishedAt?: string
  }
  readonly RestartCount?: number
  readonly HasBeenStartedBefore?: boolean
  readonly HasBeenManuallyStopped?: boolean
  readonly NetworkSettings?: { readonly Networks?: Readonly<Record<string, Endpoint>> | null }
  readonly MountPoints?: Readonly<Record<string, MountRecord>> | null
}

/** The containers that were found, and what cannot be migrated. */
export interface FoundContainers {
  readonly containers: ContainerSource[]
  readonly left: Skipped[]
  /** Containers that were running when their records were last written. */
  readonly processes: readonly { readonly id: string; readonly name: string; readonly pid: number }[]
}

/** Reads dockerd's records of containers. */
export async function readContainers(root: string, layers: ContainerLayers): Promise<FoundContainers> {
  const containers: ContainerSource[] = []
  const left: Skipped[] = []
  const processes: { id: string; name: string; pid: number }[] = []
  for (const id of await listIfExists(join(root, 'containers'))) {
    const directory = join(root, 'containers', id)
    let name = id.slice(0, 12)
    try {
      const record = (await readJson(join(directory, 'config.v2.json'))) as unknown as ContainerRecord | null
      const hostConfig = (await readJson(join(directory, 'hostconfig.json'))) as HostConfig | null
      if (!record || !hostConfig) throw new Error(`${directory} lacks ${record ? 'hostconfig.json' : 'config.v2.json'}`)
      if (record.ID !== id) throw new Error(`${directory}/config.v2.json is the record of ${record.ID}`)
      name = record.Name.replace(/^\//, '')
      if (record.State.Running && record.State.Pid) processes.push({ id, name, pid: record.State.Pid })
      const reason = skipReason(record, hostConfig, layers.driver)
      if (reason) left.push({ kind: 'containers', name, reason })
      else containers.push(await containerOf(record, hostConfig, directory, layers))
    } catch (e) {
      left.push({ kind: 'containers', name, reason: (e as Error).message })
    }
  }
  return { containers: containers.sort((a, b) => a.createdMs - b.createdMs), left, processes }
}

function skipReason(r: ContainerRecord, host: HostConfig, driver: string | null): string | null {
  if (stringMap(r.Config.Labels)?.[TASK_LABEL]) return 'a task of a swarm service: redeploy the service'
  if (r.State.Dead || r.State.RemovalInProgress) return 'docker was removing it'
  if (host.AutoRemove === true) return 'created with --rm: docker removes it when it starts'
  if (driver !== null && r.Driver !== driver)
    return `uses the storage driver "${r.Driver}", but docker now uses "${driver}"`
  return null
}

async function containerOf(
  r: ContainerRecord,
  host: HostConfig,
  directory: string,
  layers: ContainerLayers,
): Promise<ContainerSource> {
  const image = layers.imageOf(r.Image)
  if (!image) throw new Error(`its image ${r.Image} is damaged or gone`)
  const layer = await layers.upperOf(r.ID)
  if (!layer) throw new Error('its writable layer is gone')
  const { Type = 'json-file' } = (host.LogConfig ?? {}) as { Type?: string }
  const isFile = Type === 'json-file' || Type === ''
  const policy = String((host.RestartPolicy as { Name?: string } | undefined)?.Name ?? '')
  const notes = [
    ...(isFile || Type === 'none' ? [] : [`without its past log (driver ${Type})`]),
    ...(Object.keys(host.StorageOpt ?? {}).length > 0 ? ['without the size limit of its layer'] : []),
  ]
  return {
    id: r.ID,
    name: r.Name.replace(/^\//, ''),
    image,
    createdMs: millisOf(r.Created),
    config: r.Config,
    hostConfig: hostConfigOf(host),
    endpoints: Object.fromEntries(
      Object.entries(r.NetworkSettings?.Networks ?? {}).map(([name, e]) => [name, endpointOf(r.ID, e)]),
    ),
    mounts: Object.values(r.MountPoints ?? {}).flatMap(mountOf),
    state: {
      exitCode: r.State.ExitCode ?? 0,
      oomKilled: r.State.OOMKilled ?? false,
      error: r.State.Error ?? '',
      startedMs: millisOf(r.State.StartedAt),
      finishedMs: millisOf(r.State.FinishedAt),
      restartCount: r.RestartCount ?? 0,
      hasBeenStartedBefore: r.HasBeenStartedBefore ?? false,
      hasBeenManuallyStopped: r.HasBeenManuallyStopped ?? false,
    },
    startsWithEngine:
      r.HasBeenStartedBefore === true &&
      (policy === 'always' || (policy === 'unless-stopped' && !r.HasBeenManuallyStopped)),
    layer,
    logs: isFile
      ? (await listIfExists(directory)).filter((f) => f.startsWith(`${r.ID}-json.log`)).map((f) => join(directory, f))
      : [],
    note: notes.length > 0 ? notes.join(', ') : null,
  }
}

function hostConfigOf(host: HostConfig): HostConfig {
  const own = Object.fromEntries(Object.entries(host).filter(([field]) => !IGNORED_FIELDS.includes(field)))
  return { ...own, StorageOpt: null, Runtime: USUAL_RUNTIMES.includes(String(host.Runtime)) ? '' : host.Runtime }
}

/** The configured settings, without operational data. Before 25, docker added the short id as alias. */
const endpointOf = (id: string, e: Endpoint | null): Record<string, unknown> => ({
  ...(e?.IPAMConfig ? { IPAMConfig: e.IPAMConfig } : {}),
  ...(e?.Links ? { Links: e.Links } : {}),
  ...(e?.Aliases ? { Aliases: e.Aliases.filter((a) => a !== id.slice(0, 12)) } : {}),
  ...(e?.DriverOpts ? { DriverOpts: e.DriverOpts } : {}),
  ...(e?.GwPriority ? { GwPriority: e.GwPriority } : {}),
  ...(e?.DesiredMacAddress ? { MacAddress: e.DesiredMacAddress } : {}),
})

/** A container's mounts. Those of type tmpfs are left out, as the configuration has them. */
const mountOf = (m: MountRecord): MountSource[] =>
  m.Type !== 'bind' && m.Type !== 'volume'
    ? []
    : [
        {
          type: m.Type,
          name: m.Name ?? '',
          source: m.Source ?? '',
          destination: m.Destination,
          mode: m.Relabel ?? '',
          rw: m.RW ?? true,
          isAnonymous: m.Type === 'volume' && !m.Spec?.Source,
        },
      ]
