import type { CallOptions } from '../api.js'
import type { Cli } from '../command.js'
import { runningTaskNames } from '../task-rows.js'
import { COMPOSE_ARGUMENTS } from './compose.js'
import { STACK_ARGUMENTS } from './stack.js'

/** A word that may come next, with a description. */
export type Completion = readonly [word: string, about?: string | undefined]

/** Where words come from: a list, or a function that may ask the engine and is only called if needed. */
export type CompletionSource = readonly string[] | ((cli: Cli) => Promise<readonly Completion[]>)

/** The words of a source. */
export const completionsOf = async (cli: Cli, source: CompletionSource): Promise<readonly Completion[]> =>
  typeof source === 'function' ? source(cli) : source.map((w): Completion => [w])

type Json = Readonly<Record<string, never>>

const fromEngine =
  (path: string, words: (object: Json) => readonly Completion[], query: CallOptions['query'] = {}): CompletionSource =>
  async (cli) => {
    const answer = await (await cli.api()).get<unknown>(path, query)
    const list = Array.isArray(answer) ? answer : ((answer as { Volumes?: Json[] | null }).Volumes ?? [])
    return (list as Json[]).flatMap(words)
  }

const containers = (status: readonly string[] | null): CompletionSource =>
  fromEngine(
    '/containers/json',
    (c) => (c.Names as string[]).map((n) => [n.slice(1), `${c.Image}, ${c.Status}`]),
    status ? { all: true, filters: { status } } : { all: true },
  )
const named = (path: string): CompletionSource => fromEngine(path, (o) => [[(o.Spec as { Name: string }).Name]])

/** Containers, for the completion. All sources below ask the engine only when a completion needs them. */
export const CONTAINERS = containers(null)
export const RUNNING = containers(['running'])
export const STOPPED = containers(['created', 'exited'])
export const PAUSED = containers(['paused'])
export const IMAGES = fromEngine('/images/json', (i) =>
  ((i.RepoTags as string[] | null) ?? []).flatMap((tag): Completion[] =>
    tag.endsWith(':latest') ? [[tag], [tag.slice(0, -':latest'.length)]] : [[tag]],
  ),
)
export const NETWORKS = fromEngine('/networks', (n) => [[n.Name, `${n.Driver}, ${n.Scope}`]])
export const VOLUMES = fromEngine('/volumes', (v) => [[v.Name, v.Driver]])
const CLUSTER_VOLUMES = fromEngine('/shoal/volumes', (v) => [[v.Name, v.Status]])
export const PLUGINS = fromEngine('/plugins', (p) => [[p.Name, p.Enabled ? 'enabled' : 'disabled']])
export const NODES = fromEngine('/nodes', (n) => [
  [(n.Description as { Hostname: string }).Hostname, (n.Status as { State: string }).State],
])
export const SERVICES = named('/services')
/** Adds the short names of running tasks, such as `web.1`, which only a manager knows. */
const withTasks =
  (source: CompletionSource): CompletionSource =>
  async (cli) => {
    const [words, tasks] = await Promise.all([
      completionsOf(cli, source),
      runningTaskNames(await cli.api()).catch(() => []),
    ])
    return [...words, ...tasks.map((name): Completion => [name, 'task'])]
  }
const USERS = fromEngine('/shoal/users', (r) => [[String(r.Name)]])
const ALERT_RECEIVERS = fromEngine('/shoal/alerts', (r) => [[String(r.Name)]])
export const SECRETS = named('/secrets')
export const CONFIGS = named('/configs')
export const CONTEXTS: CompletionSource = async () => {
  const { allContexts } = await import('../context/store.js')
  return [['default'], ...allContexts().map((c): Completion => [c.Name, c.Metadata.Description])]
}

const SIGNALS = ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGKILL', 'SIGUSR1', 'SIGUSR2', 'SIGTERM', 'SIGWINCH']
const LOG_DRIVERS = ['journald', 'json-file', 'local', 'none', 'syslog']
const FAILURE = ['pause', 'continue']
const ORDER = ['start-first', 'stop-first']
const PLATFORMS = ['linux/amd64', 'linux/arm64', 'linux/arm/v7', 'linux/386']

/** Values of flags by the flag's long name, or by "noun --flag" if a noun has its own. */
export const FLAG_VALUES: Readonly<Record<string, CompletionSource>> = {
  '--availability': ['active', 'pause', 'drain'],
  '--cgroupns': ['host', 'private'],
  '--config': CONFIGS,
  '--context': CONTEXTS,
  '--endpoint-mode': ['vip', 'dnsrr'],
  '--format': ['table', 'json'],
  '--ipc': ['none', 'private', 'shareable', 'host', 'container:'],
  '--link': CONTAINERS,
  '--log-driver': LOG_DRIVERS,
  '--log-level': ['debug', 'info', 'warn', 'error', 'fatal'],
  '--mode': ['replicated', 'global', 'replicated-job', 'global-job'],
  '--net': NETWORKS,
  '--network': NETWORKS,
  '--pid': ['host', 'container:'],
  '--platform': PLATFORMS,
  '--pull': ['always', 'missing', 'never'],
  '--restart': ['no', 'always', 'on-failure', 'unless-stopped'],
  '--restart-condition': ['any', 'none', 'on-failure'],
  '--role': ['worker', 'manager'],
  '--rollback-failure-action': FAILURE,
  '--rollback-order': ORDER,
  '--scope': ['local', 'swarm'],
  '--secret': SECRETS,
  '--signal': SIGNALS,
  '--stop-signal': SIGNALS,
  '--type': ['config', 'container', 'image', 'network', 'node', 'plugin', 'secret', 'service', 'task', 'volume'],
  '--update-failure-action': [...FAILURE, 'rollback'],
  '--update-order': ORDER,
  '--userns': ['host'],
  '--uts': ['host'],
  '--volume-driver': ['local'],
  '--volumes-from': CONTAINERS,
  'network --driver': ['bridge', 'overlay', 'macvlan', 'ipvlan'],
  'user --role': ['viewer', 'deployer', 'admin'],
  'volume --driver': ['local'],
}

/** Keys of --filter for each kind of list. A key is followed by = and a value. */
export const FILTER_KEYS: Readonly<Record<string, readonly string[]>> = {
  container: [
    'ancestor',
    'before',
    'exited',
    'expose',
    'health',
    'id',
    'label',
    'name',
    'network',
    'publish',
    'since',
    'status',
    'volume',
  ],
  image: ['before', 'dangling', 'label', 'reference', 'since'],
  network: ['driver', 'id', 'label', 'name', 'scope', 'type'],
  volume: ['dangling', 'driver', 'label', 'name'],
  node: ['availability', 'id', 'label', 'membership', 'name', 'node.label', 'role', 'status'],
  service: ['id', 'label', 'mode', 'name'],
  secret: ['id', 'label', 'name'],
  config: ['id', 'label', 'name'],
  plugin: ['capability', 'enabled'],
  system: ['config', 'container', 'event', 'image', 'label', 'network', 'node', 'secret', 'service', 'type', 'volume'],
}

/**
 * The arguments of each verb, by position. With '...' the last one repeats. null stands for files, or for something
 * that cannot be known. Verbs of the first level are listed with the noun whose verbs they are.
 */
export const ARGUMENTS: Readonly<Record<string, readonly (CompletionSource | null | '...')[]>> = {
  ...COMPOSE_ARGUMENTS,
  ...STACK_ARGUMENTS,
  'alert rm': [ALERT_RECEIVERS, '...'],
  'alert test': [ALERT_RECEIVERS, '...'],
  'alert unsilence': [fromEngine('/shoal/silences', (s) => [[String(s.ID)]]), '...'],
  'config inspect': [CONFIGS, '...'],
  'config rm': [CONFIGS, '...'],
  'container attach': [withTasks(RUNNING)],
  'container commit': [CONTAINERS, IMAGES],
  'container create': [IMAGES, null, '...'],
  'container diff': [CONTAINERS],
  'container exec': [withTasks(RUNNING), null, '...'],
  'container export': [CONTAINERS],
  'container inspect': [withTasks(CONTAINERS), '...'],
  'container kill': [RUNNING, '...'],
  'container logs': [withTasks(CONTAINERS)],
  'container pause': [RUNNING, '...'],
  'container port': [RUNNING],
  'container rename': [CONTAINERS],
  'container restart': [CONTAINERS, '...'],
  'container rm': [CONTAINERS, '...'],
  'container run': [IMAGES, null, '...'],
  'container start': [STOPPED, '...'],
  'container stats': [withTasks(RUNNING), '...'],
  'container stop': [RUNNING, '...'],
  'container top': [withTasks(RUNNING)],
  'container unpause': [PAUSED, '...'],
  'container update': [CONTAINERS, '...'],
  'container wait': [RUNNING, '...'],
  'context inspect': [CONTEXTS, '...'],
  'context rm': [CONTEXTS, '...'],
  'context update': [CONTEXTS],
  'context use': [CONTEXTS],
  'user rm': [USERS, '...'],
  'user update': [USERS],
  'image history': [IMAGES],
  'image inspect': [IMAGES, '...'],
  'image push': [IMAGES],
  'image rm': [IMAGES, '...'],
  'image save': [IMAGES, '...'],
  'image tag': [IMAGES, IMAGES],
  'network connect': [NETWORKS, CONTAINERS],
  'network disconnect': [NETWORKS, CONTAINERS],
  'network inspect': [NETWORKS, '...'],
  'network rm': [NETWORKS, '...'],
  'node demote': [NODES, '...'],
  'node inspect': [NODES, '...'],
  'node promote': [NODES, '...'],
  'node ps': [NODES, '...'],
  'node rm': [NODES, '...'],
  'node update': [NODES],
  'plugin disable': [PLUGINS],
  'plugin enable': [PLUGINS],
  'plugin inspect': [PLUGINS, '...'],
  'plugin push': [PLUGINS],
  'plugin rm': [PLUGINS, '...'],
  'plugin set': [PLUGINS],
  'plugin upgrade': [PLUGINS],
  'secret inspect': [SECRETS, '...'],
  'secret rm': [SECRETS, '...'],
  'service create': [IMAGES, null, '...'],
  'service explain': [withTasks(SERVICES)],
  'service inspect': [SERVICES, '...'],
  'service logs': [SERVICES],
  'service ps': [SERVICES, '...'],
  'service restart': [withTasks(SERVICES), '...'],
  'service rm': [SERVICES, '...'],
  'service rollback': [SERVICES],
  'service scale': [SERVICES, '...'],
  'service start': [SERVICES, '...'],
  'service stop': [withTasks(SERVICES), '...'],
  'service trace': [SERVICES],
  'service update': [SERVICES],
  'swarm join-token': [['worker', 'manager']],
  'swarm rebalance': [SERVICES, '...'],
  'swarm reboot': [NODES, '...'],
  'volume unfence': [VOLUMES],
  'volume abandon': [CLUSTER_VOLUMES],
  'volume adopt': [CLUSTER_VOLUMES, NODES],
  'volume inspect': [VOLUMES, '...'],
  'volume move': [CLUSTER_VOLUMES, NODES],
  'volume rm': [VOLUMES, '...'],
  completion: [['bash', 'fish', 'zsh']],
  inspect: [withTasks(CONTAINERS), '...'],
}

/** Verbs of the first level that belong to another noun than `container`. */
export const FIRST_LEVEL: Readonly<Record<string, string>> = {
  history: 'image history',
  images: 'image ls',
  push: 'image push',
  rmi: 'image rm',
  save: 'image save',
  tag: 'image tag',
  events: 'system events',
  ps: 'container ls',
  completion: 'completion',
  inspect: 'inspect',
}
