// The order in which the services of a project start and stop (docs/reference/projects.md, "Start order"). Pure.
import type { ServiceSpec } from '#proto'
import { isDataStore } from '../../common/rules/data-stores.js'
import { usesGateway } from '../objects/gateway.js'
import { stackOf } from '../objects/stack.js'
import { isJob } from '../objects/task.js'

/** What is known about a service of a project. All names are those of the swarm's services. */
export interface OrderedService {
  readonly spec: ServiceSpec
  /** The services in its `depends_on`. */
  readonly dependsOn: readonly string[]
  /** Whether its tasks listen on a port. Absent if that is not known. */
  readonly listens?: boolean
  /** Whether clients may arrive through its connections to the outside. Absent if that is not known. */
  readonly isTunnel?: boolean
  /** Whether other tasks have connected to it lately. Absent if that is not known. */
  readonly hasClients?: boolean
}

/** The place of a service in its project's order. */
export interface ServiceOrder {
  /** The services that it uses, directly or through others. They start before it, and stop after it. */
  readonly uses: ReadonlySet<string>
  /** The part of `uses` that does not follow from `depends_on`. It is a preference, and must never fail a deploy. */
  readonly inferred: ReadonlySet<string>
  /** Whether no request needs the service, so that it can stop while the project's routes are open. */
  readonly isWorker: boolean
}

/** The places of a project's services, by their names. It has no cycle. */
export type ProjectOrder = ReadonlyMap<string, ServiceOrder>

/** Matches a host in a URL, before a port, or as the value of a variable such as `DB_HOST`. */
const HOST =
  /(?:\/\/|@)([\w.-]+)(?![^\s/]*@)|(?<![\w./-])([\w.-]+):\d+(?![^\s/]*@)|(?:host|hostname|addr|address|server)=([\w.-]+)/gi
/** Matches the name of a service that says that it works in the background. */
const WORKER_NAME = /(^|[-_.])(worker|consumer|scheduler|cron)s?\d*($|[-_.])/i
/** Matches those of these names that an application for appointments may have too. */
const SCHEDULER_NAME = /(^|[-_.])schedulers?\d*($|[-_.])/i
/** Matches a name that a worker may have, and also the server that it gets its work from. */
const QUEUE_NAME = /(^|[-_.])(queue|job)s?\d*($|[-_.])/i

/**
 * Returns the order of a project's services, for both directions. `depends_on` decides. Where it says nothing about two
 * services, the first of these rules does:
 *
 * 1. A service uses those that its environment or its command names as hosts.
 * 2. A service that is no data store uses the data stores.
 * 3. A service with routes or published ports uses those that listen and have neither.
 */
export function projectOrder(services: readonly OrderedService[]): ProjectOrder {
  const uses = new Map(services.map((service) => [nameOf(service), new Set<string>()]))
  const add = (client: OrderedService, servers: readonly string[]): void => {
    const name = nameOf(client)
    for (const server of servers) {
      const indirect = uses.get(server)
      if (!indirect || server === name || indirect.has(name) || uses.get(name)!.has(server)) continue
      for (const [other, used] of uses)
        if (other === name || used.has(name)) for (const added of [server, ...indirect]) used.add(added)
    }
  }
  for (const service of services) add(service, service.dependsOn)
  const declared = new Map([...uses].map(([name, used]) => [name, new Set(used)]))

  const stores = services.filter(runsDataStore)
  const entries = services.filter((service) => isReachable(service) && !stores.includes(service))
  const others = services.filter((service) => !stores.includes(service) && !entries.includes(service))
  const named = new Set<string>()
  // Of two services that name each other, the one that gets the requests is the client.
  for (const service of [...entries, ...others, ...stores]) {
    const hosts = namedHosts(service, stores.includes(service) ? stores : services)
    for (const host of hosts) named.add(host)
    add(service, hosts)
  }
  for (const service of [...entries, ...others]) add(service, stores.map(nameOf))

  const isUsed = (name: string): boolean => named.has(name) || services.some((s) => s.dependsOn.includes(name))
  const workers = others.filter((service) => !isUsed(nameOf(service)) && worksInBackground(service))
  const listeners = others.filter((service) => service.listens && !service.isTunnel && !workers.includes(service))
  for (const service of entries) add(service, listeners.map(nameOf))

  return new Map(
    services.map((service) => {
      const name = nameOf(service)
      const inferred = new Set([...uses.get(name)!].filter((used) => !declared.get(name)!.has(used)))
      return [name, { uses: uses.get(name)!, inferred, isWorker: workers.includes(service) }]
    }),
  )
}

const nameOf = ({ spec }: OrderedService): string => spec.annotations?.name ?? ''

/** Returns the service's key in the Compose file. */
const keyOf = (service: OrderedService): string => nameOf(service).replace(`${stackOf(service.spec)}_`, '')

/** Whether the service runs a known data store. A job with such an image is its client, such as a dump. */
export function runsDataStore({ spec }: Pick<OrderedService, 'spec'>): boolean {
  const { image, mounts = [] } = spec.task?.container ?? {}
  const writablePaths = mounts.flatMap(({ target, readonly }) => (readonly ? [] : target))
  return !isJob({ spec }) && isDataStore(image, writablePaths)
}

/** Whether clients outside the project can connect to the service. */
export const isReachable = ({ spec }: Pick<OrderedService, 'spec'>): boolean =>
  usesGateway({ spec }) || (spec.endpoint?.ports.length ?? 0) > 0

/** Returns the candidates that the service's environment or command has as hosts. */
function namedHosts(service: OrderedService, candidates: readonly OrderedService[]): string[] {
  const { env = [], command = [], args = [] } = service.spec.task?.container ?? {}
  const matches = [...env, ...command, ...args].flatMap((text) => [...text.matchAll(HOST)])
  const hosts = new Set(matches.map((match) => match[1] ?? match[2] ?? match[3]))
  const isNamed = (other: OrderedService): boolean =>
    [nameOf(other), keyOf(other), ...(other.spec.task?.networks ?? []).flatMap(({ aliases }) => aliases)].some((name) =>
      hosts.has(name),
    )
  return candidates.filter((other) => other !== service && isNamed(other)).map(nameOf)
}

/** Whether a service that no other one names serves no requests. A proxy may have it in a file, so in doubt it does. */
function worksInBackground(service: OrderedService): boolean {
  const { spec, listens, isTunnel, hasClients } = service
  if (isJob({ spec })) return true
  // A worker may listen only for its health check or its metrics.
  if (WORKER_NAME.test(keyOf(service))) return !listens || !(hasClients || SCHEDULER_NAME.test(keyOf(service)))
  return listens === false && (isTunnel === false || QUEUE_NAME.test(keyOf(service)))
}
