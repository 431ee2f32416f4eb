// What the engine knows of a container, and how it creates one (src/engine/lifecycle/create.ts).
import { ContainerSpec, Mount, MountType, Task, TaskSpec } from '#proto'
import { invalid, isKind } from '../../../../../src/common/index.js'
import { BIND_SOURCE_MISSING } from '../../../../../src/common/rules/bind-source.js'
import { taskName } from '../../../../../src/common/rules/task-template.js'
import { commandOf, mergeConfig } from '../../../../../src/engine/container/merge-config.js'
import { type RequestedMount, requestedMounts } from '../../../../../src/engine/container/mount-spec.js'
import type {
  ContainerConfig,
  CreateContainerBody,
  EndpointSettings,
  EngineOptions,
  HostConfig,
} from '../../../../../src/engine/index.js'
import { checkConfig, withDefaults } from '../../../../../src/engine/lifecycle/validate.js'
import { requestedEndpoints } from '../../../../../src/engine/network/endpoints.js'
import type { Digest } from '../../../../../src/runtime/index.js'
import { containerBody } from '../../../../../src/worker/executor/container-config.js'
import type { Daemon } from '../daemon.js'
import type { Inode } from '../file-system.js'
import { unmodelled } from '../unmodelled.js'
import { unpackImage } from './images.js'

export interface MountRecord extends RequestedMount {
  /** Of an image, a secret or a config: its files. */
  readonly inode?: Inode
  readonly imageId?: Digest
}

export interface ContainerRecord {
  name: string
  readonly createdMs: number
  /** Empty for an image without contents, which has no `root` either. */
  readonly imageId: Digest
  readonly root?: Inode
  readonly config: ContainerConfig
  readonly hostConfig: HostConfig
  /** The source of an anonymous volume is its name. */
  readonly mounts: readonly MountRecord[]
  readonly endpoints: Record<string, EndpointSettings>
}

const OPTIONS = {
  ...{ logDriver: 'json-file', logOptions: {}, defaultRuntime: 'shoal', runtimes: {}, defaultUlimits: [], init: false },
} as unknown as EngineOptions

/** The record of a task whose image has no contents. */
export function recordOfTask(task: Task, createdMs: number): ContainerRecord {
  const { HostConfig: hostConfig, NetworkingConfig, ...config } = containerBody(task, task.spec!.container!, [])
  return {
    ...{ name: taskName(task), createdMs, imageId: '', config, hostConfig: hostConfig! },
    mounts: requestedMounts(config, hostConfig!, []),
    endpoints: (NetworkingConfig?.EndpointsConfig ?? {}) as Record<string, EndpointSettings>,
  }
}

/** A standalone container in the form of a task, for the models that read a task's volumes. */
export function taskOfRecord(id: string, { config, mounts }: ContainerRecord): Task {
  const volumes = mounts
    .filter(({ type }) => type === 'volume')
    .map(({ source, destination, rw, labels }) =>
      Mount.create({ type: MountType.VOLUME, source, target: destination, readonly: !rw, volumeLabels: labels }),
    )
  return Task.create({
    id,
    spec: TaskSpec.create({ container: ContainerSpec.create({ image: config.Image, mounts: volumes }) }),
  })
}

/**
 * Validates a request for a container, creates its volumes, and fills the empty ones from the image.
 * @param taskFiles the secrets and configs of a task, by the sources of their mounts
 */
export async function createRecord(
  daemon: Daemon,
  { id, name, body }: { readonly id: string; readonly name: string; readonly body: CreateContainerBody },
  taskFiles?: ReadonlyMap<string, Inode>,
): Promise<ContainerRecord> {
  const { host, process, engine } = daemon
  const { HostConfig, NetworkingConfig, ...given } = body
  const image = await engine.images.get(given.Image ?? '')
  const hostConfig = withDefaults(HostConfig ?? {}, OPTIONS, 2)
  const config = mergeConfig(given, image.config.config)
  checkConfig(config, hostConfig, OPTIONS, given)
  if (commandOf(config).length === 0) throw invalid('noCommand', 'no command specified')
  if (hostConfig.VolumesFrom?.length) unmodelled(host.sim, 'VolumesFrom')
  const endpoints = taskFiles
    ? ((NetworkingConfig?.EndpointsConfig ?? {}) as Record<string, EndpointSettings>)
    : requestedEndpoints({ ...engine, options: OPTIONS } as never, id, config, hostConfig, NetworkingConfig)
  const root = await unpackImage(host, image.id)
  const mounts: MountRecord[] = []
  for (const mount of requestedMounts(config, hostConfig, [])) {
    const inode = taskFiles?.get(mount.source)
    mounts.push(inode ? { ...mount, inode } : await resolveMount(daemon, mount))
  }
  for (const mount of mounts) if (mount.copy) await populate(daemon, id, root, mount)
  return { name, createdMs: process.now(), imageId: image.id, root, config, hostConfig, mounts, endpoints }
}

async function resolveMount({ host, engine, storage }: Daemon, mount: RequestedMount): Promise<MountRecord> {
  const { type, source, driver, labels, driverOptions } = mount
  if (type === 'bind' && !mount.createSource && !host.sim.files.find(host.disk.path(source)))
    throw invalid('bindSourceMissing', `invalid mount config for type "bind": ${BIND_SOURCE_MISSING}: ${source}`)
  if (type === 'image') {
    const { id } = await engine.images.get(source).catch((error: unknown) => {
      if (!isKind(error, 'notFound')) throw error
      throw invalid('noSuchImage', `invalid mount config for type "image": No such image: ${source}: pull it first`)
    })
    return { ...mount, imageId: id, inode: await unpackImage(host, id) }
  }
  if (type !== 'volume') return mount
  const { name } = await storage.volumes.create({
    ...(source && { name: source }),
    ...(driver && { driver }),
    ...(Object.keys(labels).length > 0 && { labels }),
    ...(Object.keys(driverOptions).length > 0 && { options: driverOptions }),
  })
  return { ...mount, source: name }
}

/** Copies what the image has at a volume's place into the volume or its subpath, if that is still empty. */
async function populate({ host, storage }: Daemon, id: string, root: Inode, mount: MountRecord): Promise<void> {
  const { files } = host.sim
  const from = files.find(mount.destination, true, root)
  if (!from?.entries) return
  const volume = files.get(await storage.volumes.mount(mount.source, `${id}:populate`))
  try {
    const to = files.find(mount.subpath, true, volume)
    if (to?.entries?.size !== 0) return
    for (const [name, entry] of from.entries) to.create(name, entry.type).copyFrom(entry)
    Object.assign(to, { uid: from.uid, gid: from.gid, mode: from.mode })
  } finally {
    await storage.volumes.unmount(mount.source, `${id}:populate`)
  }
}
