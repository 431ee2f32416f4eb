import { hash } from 'node:crypto'
import type { Node, Task } from '#proto'
import { SingleFlight } from '../../../../../src/common/index.js'
import { EventHub } from '../../../../../src/engine/events.js'
import type { ContainerService, Engine } from '../../../../../src/engine/index.js'
import { guardVolumes } from '../../../../../src/engine/mounts/volume-guard.js'
import type { NetworkService } from '../../../../../src/overlay/index.js'
import type { LocalImageService, VolumeService } from '../../../../../src/runtime/index.js'
import type { TaskFiles } from '../../../../../src/worker/dependencies/task-files.js'
import { ContainerController } from '../../../../../src/worker/executor/controller.js'
import type { Dependencies, ImageDistribution } from '../../../../../src/worker/index.js'
import type { Daemon } from '../daemon.js'
import { Device, type Inode } from '../file-system.js'
import { partialModel, unmodelled } from '../unmodelled.js'
import { Containers } from './containers.js'
import { createDistribution } from './distribution.js'
import { createImages } from './images.js'
import { readTar } from './layers.js'
import { createNetworks } from './networks.js'

/** The engine of one daemon, as its routes and its agent use it. */
export class SimulatedEngine implements Engine {
  readonly containers: ContainerService
  readonly events: EventHub
  readonly images: LocalImageService
  readonly volumes: VolumeService
  readonly networks: NetworkService
  readonly distribution: ImageDistribution
  readonly #containers: Containers
  readonly #pulls = new SingleFlight<void>()

  constructor(private readonly daemon: Daemon) {
    const { host, process, storage } = daemon
    this.#containers = new Containers(daemon)
    this.containers = partialModel<ContainerService>(host.sim, 'containers', this.#containers)
    this.events = new EventHub(process)
    this.images = createImages(host, process)
    this.distribution = createDistribution(daemon, this.images)
    this.networks = createNetworks(host, process)
    const users = () =>
      [...host.containers.values()].map(({ id, record }) => ({
        id,
        record: { mounts: record.mounts.map(({ type, source }) => ({ type, name: source })) },
      }))
    this.volumes = guardVolumes(storage.volumes, { all: users, claimants: () => [] } as never)
  }

  async start(): Promise<void> {
    this.#containers.recover()
  }

  async stop(): Promise<void> {}

  /** Fetches an image unless the node has it, as the volume agent does for a standby. */
  async ensureImage(image: string, signal: AbortSignal): Promise<void> {
    if (this.images.store.find(image)) return
    await this.distribution.fetch(image, { signal }, () => this.images.pull(image, { signal }))
  }

  /** Has the real controller get a task's images, and create its container. */
  prepareTask(task: Task, secrets: () => string[], dependencies: Dependencies, signal: AbortSignal): Promise<void> {
    const { host, process } = this.daemon
    const { sim } = host
    const files = new Map<string, Inode>()
    const write: TaskFiles['write'] = async (_, wanted) =>
      wanted.map(({ data }, i) => {
        const path = `/run/shoal/tasks/${task.id}/${i}`
        files.set(path, sim.files.writeFile(path, Buffer.from(data), new Device(sim.files).root))
        return path
      })
    const create: ContainerService['create'] = (body, options) =>
      this.#containers.create(body, options, { task, secrets: secrets(), files })
    const engine = partialModel<Engine>(sim, "the agent's engine", {
      ...{ images: this.images, volumes: this.volumes, devices: this.devices },
      containers: partialModel<ContainerService>(sim, "the agent's containers", { create, list: () => [] }),
      networks: partialModel<NetworkService>(sim, "the agent's networks", {
        ensureSwarmNetwork: async () => null as never,
      }),
    })
    return new ContainerController(task, {
      ...{ engine, dependencies, clock: process, logger: sim.loggerOf(host), preferLocalImages: false },
      ...{ pulls: this.#pulls, images: this.distribution },
      files: partialModel<TaskFiles>(sim, 'the files of tasks', { write, remove: async () => {} }),
      node: async () => ({ id: host.nodeId, description: { hostname: host.name } as Node['description'] }),
    }).prepare(signal)
  }

  confinement = async () => ({ modules: [], warnings: [] })
  logDrivers = async () => ['json-file']
  devices = async () => ({ specDirs: [], devices: [], gpus: [], hasGpuDriver: false, warnings: [] })
  imageAccounts = () => unmodelled(this.daemon.host.sim, 'imageAccounts')
  imageFiles: Engine['imageFiles'] = async ({ id }, { includes }) => {
    const { blobs } = this.daemon.host.imageDisk
    const layers = this.images.store.db.images.get(id)!.blobs.map(({ digest }) => readTar(blobs.get(digest)!))
    const files = (await Promise.all(layers))
      .flat()
      .filter(({ type, name }) => type === 'file' && includes(name.slice(1)))
    return new Map(files.map(({ name, data }) => [name.slice(1), hash('sha256', data)]))
  }
  runBuildCommand = () => unmodelled(this.daemon.host.sim, 'runBuildCommand')
  openBuildNetwork = () => unmodelled(this.daemon.host.sim, 'openBuildNetwork')
}
