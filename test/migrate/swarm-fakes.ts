// Three hosts with both engines, in memory. The engines follow Swarm's rules for placement, drains, restarts and jobs.
import type { Clock } from '../../src/common/index.js'
import { IMPORTED_SLOTS_LABEL_PREFIX, invalid } from '../../src/common/index.js'
import type { Engine, Host, HostFacts, Method, MigrationModules, VolumeCopy } from '../../src/migrate/swarm/contract.js'
import {
  hasEnded,
  isJob,
  isRunning,
  type MountPoint,
  mountsOf,
  type NodeSpec,
  restartsAlways,
  type ServiceSpec,
  TASK_LABEL,
  type Task,
} from '../../src/migrate/swarm/objects.js'
import type { Progress } from '../../src/migrate/swarm/progress.js'

export const UNLOCK_KEY = 'SWMKEY-1-right'
export const SECRET_VALUE = 'the value of the secret'

class Refusal extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message)
  }
}

interface Stored<Spec> {
  readonly ID: string
  Version: { Index: number }
  Spec: Spec
}

type FakeTask = Omit<Task, 'Status' | 'DesiredState'> & {
  DesiredState: string
  Status: { State: string; Err?: string }
  imageId?: string
  mounts?: MountPoint[]
}
type FakeService = Stored<ServiceSpec> & { isHalted?: boolean; updatedTo?: string; UpdateStatus?: { State: string } }
type Named = { Name: string; Data?: string }

export class FakeHost {
  /** By engine and name: the rows in each volume. */
  readonly volumes = { docker: new Map<string, number[]>(), shoal: new Map<string, number[]>() }
  /** The copies that a volume has replaced. */
  readonly kept: number[][] = []
  readonly finished = new Set<string>()
  readonly nodeIds = { docker: '', shoal: '' }
  /** By engine: the names of the running containers that are no tasks. */
  readonly containers = { docker: [] as string[], shoal: [] as string[] }
  /** By name: the volumes of the containers that were created, and not started. */
  readonly created = new Map<string, string[]>()
  /** By engine: the ID of the image app:1. */
  readonly imageIds = { docker: 'sha256:1', shoal: 'sha256:1' }
  readonly missingPaths: string[] = []
  layerBytes = 0
  dockerRuns = true
  hasDocker = true
  isMasked = false
  isLocked = false
  isInstalled = false
  version = '0.3.0-dev.1'
  isReachable = true
  answersUdp = true
  freeBytes = 10e9

  constructor(readonly name: string) {}

  get address(): string {
    return `192.0.2.${this.name.slice(1)}`
  }

  reboot(): void {
    this.dockerRuns = !this.isMasked
  }
}

/** The state of one swarm. */
export class FakeSwarm {
  cluster: { Spec: object } | null = null
  readonly nodes: (Stored<NodeSpec> & { host: FakeHost })[] = []
  readonly services: FakeService[] = []
  readonly tasks: FakeTask[] = []
  readonly secrets: Stored<Named>[] = []
  readonly configs: Stored<Named>[] = []
  readonly networks: { Id: string; Name: string; Scope: string; Driver: string }[] = []
  readonly homes = new Map<string, string>()
  /** Services whose tasks fail. */
  readonly failing = new Set<string>()
  /** Services whose tasks run, and do not become stable. */
  readonly unstable = new Set<string>()
  hasQuorum = true
  /** How many more inspections of the overlay network show no other node. */
  inspectionsWithoutPeers = 0
  jobRuns = 0
  #ids = 0

  constructor(readonly engine: Engine) {}

  newId = (): string => `${this.engine}${++this.#ids}`
  store = <Spec>(Spec: Spec): Stored<Spec> => ({ ID: this.newId(), Version: { Index: 1 }, Spec })

  join(host: FakeHost, Role: string, Availability = 'active'): void {
    const node = { ...this.store<NodeSpec>({ Role, Availability, Labels: {} }), host }
    host.nodeIds[this.engine] = node.ID
    this.nodes.push(node)
  }

  isUp = ({ ID, host }: FakeSwarm['nodes'][number]): boolean =>
    host.nodeIds[this.engine] === ID && (this.engine === 'shoal' || (host.dockerRuns && !host.isLocked))

  hasOlderLeader = (): boolean =>
    this.nodes.some(({ Spec, host }) => Spec.Role === 'manager' && host.version === '0.2.0')

  hostOf = (task: Task): FakeHost => this.nodes.find(({ ID }) => ID === task.NodeID)!.host

  running(name: string): FakeTask[] {
    const id = this.services.find(({ Spec }) => Spec.Name === name)?.ID
    return this.tasks.filter((task) => task.ServiceID === id && isRunning(task))
  }

  /** The orchestrator and the scheduler. A task goes to the last node that fits, which is not where the tests put data. */
  reconcile(): void {
    for (const task of this.tasks.filter(isRunning)) {
      const node = this.nodes.find(({ ID }) => ID === task.NodeID)!
      const isHalted = this.services.find(({ ID }) => ID === task.ServiceID)?.isHalted
      if (!this.isUp(node) || node.Spec.Availability === 'drain' || isHalted) this.stop(task)
    }
    if (!this.hasQuorum || !this.nodes.some((node) => node.Spec.Role === 'manager' && this.isUp(node))) return
    for (const service of this.services.filter(({ isHalted }) => !isHalted)) {
      this.#fill(service)
      this.#update(service)
      for (const task of this.#pending(service)) {
        const load = (id: string): number => this.running(service.Spec.Name).filter((t) => t.NodeID === id).length
        const imported = this.#importedSlots(service).get(task.Slot!)
        const [node] = this.nodes
          .filter((n) => n.Spec.Availability === 'active' && this.fits(task.Spec, n) && (imported ?? n.ID) === n.ID)
          .reverse()
          .sort((a, b) => load(a.ID) - load(b.ID))
        if (node) this.start(service, node.ID, task)
      }
    }
  }

  /** As with a history limit of 1: its anonymous volumes are deleted, unless another container has them. */
  stop(task: FakeTask): void {
    Object.assign(task, { DesiredState: 'shutdown', Status: { State: 'shutdown' } })
    for (const { Name = '' } of task.mounts ?? []) {
      const { created, volumes } = this.hostOf(task)
      if (Name.length === 64 && ![...created.values()].flat().includes(Name)) volumes[this.engine].delete(Name)
    }
  }

  #pending = ({ ID }: FakeService): FakeTask[] =>
    this.tasks.filter((task) => task.ServiceID === ID && task.Status.State === 'pending')

  #importedSlots({ Spec: { Name } }: FakeService): Map<number, string> {
    if (this.hasOlderLeader()) return new Map()
    return new Map(
      this.nodes.flatMap(
        ({ ID, Spec }) =>
          Spec.Labels?.[IMPORTED_SLOTS_LABEL_PREFIX + Name]?.split(',').map((slot) => [Number(slot), ID] as const) ??
          [],
      ),
    )
  }

  #fill(service: FakeService): void {
    const { Spec } = service
    const own = this.tasks.filter((task) => task.ServiceID === service.ID)
    if (own.length > 0 && (isJob(Spec) || this.failing.has(Spec.Name))) return
    if (own.length > 0 && !restartsAlways(Spec) && !Spec.TaskTemplate.ForceUpdate) return
    const active = own.filter((task) => !hasEnded(task))
    if (Spec.Mode.Global) {
      for (const node of this.nodes.filter((n) => n.Spec.Availability === 'active' && this.fits(Spec.TaskTemplate, n)))
        if (!active.some((task) => task.NodeID === node.ID)) this.start(service, node.ID)
      return
    }
    const slots = new Set([...this.#importedSlots(service).keys(), ...own.map((task) => task.Slot!), 1, 2, 3, 4])
    for (const slot of [...slots].slice(0, Spec.Mode.Replicated?.Replicas ?? 1))
      if (!active.some((task) => task.Slot === slot)) this.create(service, slot)
  }

  /** A new spec replaces the pending tasks that differ from it; with a delay, only one. */
  #update(service: FakeService): void {
    const { Spec } = service
    if (service.updatedTo === JSON.stringify(Spec)) return
    service.updatedTo = JSON.stringify(Spec)
    const dirty = this.#pending(service).filter((t) => JSON.stringify(t.Spec) !== JSON.stringify(Spec.TaskTemplate))
    for (const task of Spec.UpdateConfig?.Delay ? dirty.slice(0, 1) : dirty) {
      this.stop(task)
      this.create(service, task.Slot!)
    }
  }

  create({ ID, Spec }: FakeService, Slot: number): FakeTask {
    const task = { ID: this.newId(), ServiceID: ID, Slot, Spec: Spec.TaskTemplate, DesiredState: 'running' }
    this.tasks.push({ ...task, Status: { State: 'pending' }, CreatedAt: new Date(this.#ids).toISOString() })
    return this.tasks.at(-1)!
  }

  start(service: FakeService, NodeID: string, task = this.create(service, 0)): void {
    const { Spec } = service
    const Status = this.failing.has(Spec.Name)
      ? { State: 'failed', Err: 'task: non-zero exit (3)' }
      : { State: isJob(Spec) ? 'complete' : 'running' }
    const host = this.hostOf(Object.assign(task, { NodeID, Status }))
    if (isJob(Spec)) this.jobRuns++
    task.imageId = host.imageIds[this.engine]
    task.mounts = mountsOf(Spec).map(({ Type = 'bind', Source = '', Target: Destination = '' }) => {
      if (Type !== 'volume') return { Type, Source, Destination }
      const Name = Source || String(++this.#ids).padStart(64, this.engine === 'docker' ? 'd' : 'a')
      if (!host.volumes[this.engine].has(Name)) host.volumes[this.engine].set(Name, [])
      return { Type, Name, Source: `/var/lib/${this.engine}/volumes/${Name}/_data`, Destination }
    })
  }

  runningOn = (host: FakeHost): FakeTask[] => this.tasks.filter((task) => isRunning(task) && this.hostOf(task) === host)
  nameOf = ({ ServiceID }: Task): string => this.services.find(({ ID }) => ID === ServiceID)!.Spec.Name

  fits({ Placement, ContainerSpec }: Task['Spec'], node: FakeSwarm['nodes'][number]): boolean {
    const meets = (constraint: string): boolean =>
      [node.ID, node.host.name].includes(constraint.split('=').at(-1)!) === constraint.includes('==')
    return (
      this.isUp(node) &&
      (Placement?.Constraints ?? []).every(meets) &&
      (Placement?.Platforms ?? []).every(({ OS }) => OS === 'linux') &&
      (ContainerSpec?.Mounts ?? []).every(({ Source }) => (this.homes.get(Source!) ?? node.ID) === node.ID)
    )
  }
}

const service = (Name: string, container: object, more: Partial<ServiceSpec> = {}, task: object = {}): ServiceSpec => ({
  Name,
  TaskTemplate: { ContainerSpec: { Image: 'app:1', ...container }, ...task },
  Mode: { Replicated: { Replicas: 1 } },
  ...more,
})

export const volumeMount = (Source: string, more: object = {}): object => ({
  Type: 'volume',
  Source,
  Target: '/data',
  ...more,
})

export class FakeWorld {
  readonly hosts = [new FakeHost('h1'), new FakeHost('h2'), new FakeHost('h3')] as const
  readonly docker = new FakeSwarm('docker')
  readonly shoal = new FakeSwarm('shoal')
  readonly secretValues = new Map<string, Buffer>()
  readonly acknowledged: number[] = []
  /** What the commands have printed. */
  readonly output: string[] = []
  /** The operations that have changed something, in order. */
  readonly changes: string[] = []
  /** Times at which both engines ran a service. */
  readonly violations: string[] = []
  progress: string | null = null
  raftError: Error | null = null
  typedKey = UNLOCK_KEY
  #nowMs = 0
  #ids = 0

  /** A manager and two workers, with a database on h2, a proxy on h1, a global service and a completed job. */
  constructor(readonly isAutolocked = false) {
    const { docker, hosts } = this
    docker.cluster = { Spec: { EncryptionConfig: { AutoLockManagers: isAutolocked } } }
    for (const host of hosts) docker.join(host, host === hosts[0] ? 'manager' : 'worker')
    hosts[0].isInstalled = true
    docker.nodes[1]!.Spec = { ...docker.nodes[1]!.Spec, Labels: { zone: 'b' } }
    docker.networks.push({ Id: 'network1', Name: 'back', Scope: 'swarm', Driver: 'overlay' })
    docker.configs.push(docker.store({ Name: 'site', Data: 'YQ==' }))
    const Secrets = [{ SecretID: this.addSecret('password', SECRET_VALUE), SecretName: 'password' }]
    const hostPort = { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 80, PublishMode: 'host' }] } }
    this.deploy('db', { Mounts: [volumeMount('data')], Secrets }, [1], {}, { Networks: [{ Target: 'network1' }] })
    this.deploy('proxy', {}, [0], hostPort, { RestartPolicy: { Condition: 'on-failure' } })
    this.deploy('agent', { Mounts: [volumeMount('own')] }, [0, 1, 2], { Mode: { Global: {} } })
    this.deploy('setup', {}, [2], { Mode: { ReplicatedJob: { TotalCompletions: 1 } } })
    // The database once ran there.
    hosts[2].volumes.docker.set('data', [-1])
  }

  addSecret(Name: string, value: string): string {
    const secret = this.docker.store({ Name })
    this.docker.secrets.push(secret)
    this.secretValues.set(secret.ID, Buffer.from(value))
    return secret.ID
  }

  /** Creates a service in Docker, with a task on each of the hosts with these indexes. */
  deploy(name: string, container: object, on: number[], more?: Partial<ServiceSpec>, task?: object): FakeService {
    const stored = this.docker.store(service(name, container, more, task))
    this.docker.services.push(stored)
    for (const [n, i] of on.entries())
      this.docker.start(stored, this.docker.nodes[i]!.ID, this.docker.create(stored, n + 1))
    return stored
  }

  /** Lets both swarms act, and writes a row to the database wherever it runs. */
  tick(): void {
    for (const swarm of [this.docker, this.shoal]) swarm.reconcile()
    for (const { Spec } of this.docker.services)
      if (this.docker.running(Spec.Name).length > 0 && this.shoal.running(Spec.Name).length > 0)
        this.violations.push(`${Spec.Name} after ${this.changes.at(-1)}`)
    for (const swarm of [this.docker, this.shoal])
      for (const task of swarm.running('db')) {
        swarm.hostOf(task).volumes[swarm.engine].get('data')!.push(this.acknowledged.length)
        this.acknowledged.push(this.acknowledged.length)
      }
  }

  /** The rows that the running database has. */
  rows(swarm: FakeSwarm): number[] | undefined {
    const [task] = swarm.running('db')
    return task && swarm.hostOf(task).volumes[swarm.engine].get('data')
  }

  /**
   * Runs a command. It is killed when it has made `changesMax` changes: none of its calls returns any more.
   * Resolves with whether it has finished.
   */
  run(
    command: (modules: MigrationModules) => Promise<unknown>,
    changesMax = Number.POSITIVE_INFINITY,
  ): Promise<boolean> {
    return new Promise((resolve, reject) => {
      let changes = 0
      const call = async <T>(change: string | null, work: () => T): Promise<T> => {
        if (changes >= changesMax) return new Promise(() => {})
        const result = work()
        if (change === null) return result
        this.changes.push(change)
        this.tick()
        if (++changes < changesMax) return result
        resolve(false)
        return new Promise(() => {})
      }
      command(this.#modules(call)).then(() => resolve(true), reject)
    })
  }

  #modules(call: <T>(change: string | null, work: () => T) => Promise<T>): MigrationModules {
    const checkKey = (key: string | null): void => {
      if (this.isAutolocked && key !== UNLOCK_KEY) throw invalid('badUnlockKey', "Docker's unlock key is wrong")
    }
    const clock = {
      now: () => this.#nowMs,
      monotonic: () => this.#nowMs,
      sleep: (ms: number) =>
        call(null, () => {
          this.#nowMs += Math.max(ms, 2_500)
          this.tick()
        }),
    }
    return {
      clock: clock as Clock,
      local: this.#operations(this.hosts[0], call),
      host: (node) => this.#operations(this.hosts.find(({ name }) => name === node.hostname)!, call),
      progress: {
        load: async () => (this.progress === null ? null : (JSON.parse(this.progress) as Progress)),
        save: (progress) =>
          call(`save ${progress.phase}`, () => {
            this.progress = JSON.stringify(progress)
          }),
      },
      readSecrets: async (_, key) => {
        checkKey(key)
        if (this.raftError) throw this.raftError
        return this.secretValues
      },
      checkUnlockKey: async (_, key) => checkKey(key),
      unlockKey: async () => this.typedKey,
      newId: () => `switch${++this.#ids}`,
      log: (line) => this.output.push(line),
      warn: (line) => this.output.push(line),
    }
  }

  #operations(host: FakeHost, call: <T>(change: string | null, work: () => T) => Promise<T>): Host {
    const on = <T>(change: string | null, work: () => T): Promise<T> =>
      call(change && `${host.name} ${change}`, () => {
        if (!host.isReachable) throw new Error('ssh: connect to host: Connection refused')
        return work()
      })
    return {
      facts: () => on(null, () => this.#facts(host)),
      install: () => on('install', () => void Object.assign(host, { isInstalled: true })),
      request: (engine, method, path, body) =>
        on(method === 'GET' || /dryRun|check/.test(path) ? null : `${engine} ${method} ${path}`, () => {
          if (engine === 'docker' && !host.dockerRuns) throw new Error('no response from dockerd')
          try {
            const result = this.#handle(host, this[engine], method, path, JSON.parse(JSON.stringify(body ?? {})))
            return { status: 200, body: JSON.parse(JSON.stringify(result ?? null)) }
          } catch (caught) {
            if (caught instanceof Refusal) return { status: caught.status, body: { message: caught.message } }
            throw caught
          }
        }),
      configureShoal: () => on('configure', () => {}),
      answerUdp: async () => {},
      probeUdp: async (address) => this.hosts.find((h) => h.address === address)!.answersUdp,
      probeTcp: async (address) =>
        [this.docker, this.shoal].some((swarm) =>
          swarm.running('proxy').some((t) => swarm.hostOf(t).address === address),
        ),
      importImages: () => on(null, () => []),
      precopyVolume: (copy) => on(`precopy ${copy.name}`, () => {}),
      finishVolume: (copy) => on(`finish ${copy.name}`, () => finishCopy(host, copy)),
      isDockerRunning: () => on(null, () => host.dockerRuns),
      checkDocker: (_, unitFile) =>
        on(null, () => {
          if (!host.hasDocker) throw new Error(`${unitFile} is missing`)
        }),
      stopDocker: () => on('mask', () => void Object.assign(host, { isMasked: true })),
      replaceDocker: () => on('stop', () => void Object.assign(host, { dockerRuns: false })),
      startDocker: () =>
        on('start', () => {
          host.isLocked ||= !host.dockerRuns && this.isAutolocked && host === this.hosts[0]
          Object.assign(host, { isMasked: false, dockerRuns: true })
        }),
      saveShoalState: () => on('save state', () => '/saved'),
    }
  }

  #info(host: FakeHost, { engine, nodes }: FakeSwarm): HostFacts['docker'] {
    const NodeID = host.nodeIds[engine]
    const LocalNodeState = engine === 'docker' && host.isLocked ? 'locked' : NodeID ? 'active' : 'inactive'
    const ControlAvailable = nodes.find(({ ID }) => ID === NodeID)?.Spec.Role === 'manager'
    const Swarm = { NodeID, NodeAddr: host.address, LocalNodeState, ControlAvailable }
    return { DockerRootDir: `/var/lib/${engine}`, LoggingDriver: 'json-file', Plugins: {}, Swarm }
  }

  #facts(host: FakeHost): HostFacts {
    const volumes = [...host.volumes.docker]
    return {
      docker: this.#info(host, this.docker),
      shoal: host.isInstalled ? this.#info(host, this.shoal) : null,
      hasAgent: host.isInstalled,
      shoalVersion: host.version,
      hasWireGuard: false,
      unitFile: '/lib/systemd/system/docker.service',
      settings: {},
      listenAddress: '',
      dataPathAddress: '',
      freeBytes: host.freeBytes,
      volumes: volumes.map(([Name]) => ({
        Name,
        Driver: 'local',
        Mountpoint: `/var/lib/docker/volumes/${Name}/_data`,
      })),
      usage: Object.fromEntries(volumes.map(([name, rows]) => [name, { bytes: 1e9, isEmpty: rows.length === 0 }])),
      images: [{ id: host.imageIds.docker, names: ['app:1'], bytes: 0 }],
      shoalImageIds: [],
      containers: [
        ...host.containers.docker.map((name) => ({ name, taskId: '', imageId: '', mounts: [], layerBytes: 0 })),
        ...this.docker.runningOn(host).map((task) => ({
          name: this.docker.nameOf(task),
          taskId: task.ID,
          imageId: task.imageId!,
          mounts: task.mounts!,
          layerBytes: host.layerBytes,
        })),
      ],
      missingPaths: host.missingPaths,
    }
  }

  /** The routes that every node answers. */
  #handle(host: FakeHost, swarm: FakeSwarm, method: Method, target: string, body: Record<string, never>): unknown {
    const url = new URL(target, 'http://engine')
    const isMember = host.nodeIds[swarm.engine] !== ''
    const [, kind, inspected] = /^\/(containers|images)\/(.+)\/json$/.exec(url.pathname) ?? []
    if (kind === 'containers' && !host.created.has(inspected!)) throw new Refusal(404, 'No such container')
    if (kind) return { Id: inspected }
    switch (url.pathname) {
      case '/containers/create': {
        const { Mounts } = body.HostConfig! as { Mounts: { Source: string }[] }
        return void host.created.set(
          url.searchParams.get('name')!,
          Mounts.map(({ Source }) => Source),
        )
      }
      case '/shoal/services/check-placement': {
        const Refused = (body.Services! as { Spec: ServiceSpec; NodeIDs: string[] }[]).flatMap(({ Spec, NodeIDs }) =>
          swarm.nodes
            .filter((node) => NodeIDs.includes(node.ID) && !swarm.fits(Spec.TaskTemplate, node))
            .map(({ ID }) => ({ Service: Spec.Name, NodeID: ID, Reason: 'scheduling constraints not satisfied' })),
        )
        return { Refused }
      }
      case '/info':
      case '/version':
        return this.#info(host, swarm)
      case '/volumes':
        return { Volumes: [...host.volumes[swarm.engine].keys()].map((Name) => ({ Name, Driver: 'local' })) }
      case '/containers/json':
        return swarm
          .runningOn(host)
          .map((task): object => ({
            Names: [`/${swarm.nameOf(task)}.${task.ID}`],
            Labels: { [TASK_LABEL]: task.ID },
            ImageID: task.imageId,
            Mounts: task.mounts,
            NetworkSettings: { Networks: { back: { NetworkID: 'network1' } } },
          }))
          .concat(url.search ? [] : host.containers[swarm.engine].map((name) => ({ Names: [`/${name}`], Mounts: [] })))
      case '/networks/network1': {
        const peers = swarm.inspectionsWithoutPeers-- > 0 ? [host] : swarm.nodes.map((node) => node.host)
        return { ...swarm.networks[0], Peers: peers.map(({ name, address }) => ({ Name: name, IP: address })) }
      }
      case '/shoal/containers/check':
        if (JSON.stringify(body).includes('splunk'))
          throw new Refusal(400, "no log driver named 'splunk' is registered")
        return null
      case '/swarm/init':
      case '/swarm/join':
        if (isMember) throw new Refusal(503, 'This node is already part of a swarm')
        if (body.Spec) {
          // On a public address, the default would be WireGuard, whose port the migration has not tested.
          if (body.DataPath !== 'vxlan') throw new Refusal(409, 'the data path is not that of Docker')
          swarm.cluster = { Spec: body.Spec }
          for (const all of [swarm.nodes, swarm.services, swarm.tasks, swarm.secrets, swarm.configs, swarm.networks])
            all.length = 0
          swarm.homes.clear()
        }
        return swarm.join(host, body.JoinToken ?? 'manager', body.Availability)
      case '/swarm/leave':
        if (!isMember) throw new Refusal(503, 'This node is not part of a swarm')
        host.nodeIds[swarm.engine] = ''
        return null
      case '/swarm/unlock':
        if (body.UnlockKey !== UNLOCK_KEY) throw new Refusal(400, 'invalid key')
        host.isLocked = false
        return null
      default:
        if (!isMember || !swarm.hasQuorum || (swarm.engine === 'docker' && host.isLocked))
          throw new Refusal(503, 'The swarm does not have a leader')
        return handleControl(swarm, method, url, body)
    }
  }
}

function finishCopy(host: FakeHost, { name, to, switchId }: VolumeCopy): void {
  const key = `${to} ${name} ${switchId}`
  if (host.finished.has(key)) return
  host.finished.add(key)
  const replaced = host.volumes[to].get(name)
  if (replaced) host.kept.push(replaced)
  host.volumes[to].set(name, [...host.volumes[to === 'shoal' ? 'docker' : 'shoal'].get(name)!])
}

/** The routes of managers. */
function handleControl(swarm: FakeSwarm, method: Method, url: URL, body: Record<string, never>): unknown {
  const [kind = '', reference, action] = url.pathname
    .replace(/^\/shoal/, '')
    .slice(1)
    .split('/')
  const query = url.searchParams
  if (kind === 'swarm')
    return reference ? {} : { ID: swarm.engine, ...swarm.cluster, JoinTokens: { Worker: 'worker', Manager: 'manager' } }
  if (kind === 'tasks')
    return swarm.tasks.filter((task) => query.get('filters')?.includes(`"${task.ServiceID}"`) ?? true)
  if (query.has('condition'))
    return swarm.services.map((stored) => {
      const Running = swarm.running(stored.Spec.Name).length
      return { ...stored, Condition: { Running, Stable: swarm.unstable.has(stored.Spec.Name) ? 0 : Running } }
    })
  if (kind === 'volumes') {
    if (action === 'adopt') return void swarm.homes.set(reference!, query.get('node')!)
    const hostname = (id: string): string => swarm.nodes.find(({ ID }) => ID === id)!.host.name
    return { Volumes: [...swarm.homes].map(([Name, id]) => ({ Name, Home: { Hostname: hostname(id) } })) }
  }
  if (kind === 'networks')
    return reference ? swarm.networks.push({ Id: swarm.newId(), ...(body as object) } as never) : swarm.networks
  const all: Stored<object>[] = swarm[kind as 'nodes' | 'services' | 'secrets' | 'configs']
  const named = (name: unknown) => all.find(({ ID, Spec }) => ID === name || (Spec as Named).Name === name)
  if (reference === 'create') {
    if (named(body.Name)) throw new Refusal(409, `${body.Name} already exists`)
    if (JSON.stringify(body).includes('"SecretID":"docker')) throw new Refusal(400, 'secret not found')
    if (query.has('untilUpdate') && swarm.hasOlderLeader())
      throw new Refusal(409, 'it needs Shoal 0.3.0 on all managers')
    if (!query.has('dryRun'))
      all.push(Object.assign(swarm.store(body), { isHalted: query.has('completed') || query.has('stopped') }))
    return null
  }
  if (!reference) return query.has('filters') ? [] : all.map((object) => show(swarm, kind, object))
  const object = named(reference)
  if (!object) throw new Refusal(404, `${reference} not found`)
  if (method === 'DELETE') all.splice(all.indexOf(object), 1)
  if (action === 'stop') Object.assign(object, { isHalted: true })
  if (action === 'update') Object.assign(object, { Spec: body, Version: { Index: object.Version.Index + 1 } })
  return show(swarm, kind, object)
}

function show(swarm: FakeSwarm, kind: string, object: Stored<object>): object {
  if (kind === 'secrets') return { ...object, Spec: { ...object.Spec, Data: undefined } }
  if (kind === 'services') return { ...object, Endpoint: (object.Spec as ServiceSpec).EndpointSpec }
  if (kind !== 'nodes') return object
  const node = object as FakeSwarm['nodes'][number]
  const Status = { State: swarm.isUp(node) ? 'ready' : 'down', Addr: node.host.address }
  return { ...node, host: undefined, Description: { Hostname: node.host.name }, Status }
}
