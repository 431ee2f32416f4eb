// Reads when a data store writes what it has acknowledged, from its command, variables and configuration files. Pure.
import { posix } from 'node:path'
import { REDIS, storeOfImage } from './data-stores.js'

/** How a data store keeps what it has acknowledged. Nodes report these names, so none is reused. */
export type Persistence =
  /** The container has the image of a data store, but runs none. */
  | 'none'
  /** A database that writes each commit to its files first. */
  | 'write-ahead'
  /** It saves nothing, may evict any key, or is a replica. */
  | 'redis-cache'
  /** It writes each change to its append-only file first. */
  | 'redis-append-only'
  | 'redis-everysec'
  | 'redis-save-points'
  | 'redis-unknown'
  | 'postgres-asynchronous'
  | 'innodb-delayed'
  | 'mongodb-standalone'

/** The settings of one data store, as in a task's status. */
export interface StoreSettings {
  /** A `Persistence`. */
  readonly persistence: string
  /** For how long its files can lack a write, in ms, if they can and there is a limit. */
  readonly maxDelayMs: number | null
  /** Of a Redis: where its files are in the container; "" if that is not known. */
  readonly directory: string
}

/** A server process. Valkey counts as Redis, and MariaDB as MySQL. */
export interface StoreServer {
  readonly kind: 'Redis' | 'PostgreSQL' | 'MySQL' | 'MongoDB'
  /** Null if a script starts it, which may add any. */
  readonly args: readonly string[] | null
  /** Its working directory at its start, and that of its data, if they are known. */
  readonly cwd?: string
  readonly directory?: string
}

/** A container, as far as it is known. */
export interface StoreContainer {
  readonly image: string
  /** Its entrypoint and command. */
  readonly words: readonly string[]
  readonly env: readonly string[]
  /** The Redis and PostgreSQL servers that its node has found. They replace those that the image and the command suggest. */
  readonly servers?: readonly StoreServer[]
  /** Returns a file's text or, for a path that ends with a slash, a name in each line. Null if that is not known. */
  readonly read?: (path: string) => string | null
}

type Reader = (
  server: StoreServer,
  container: Required<StoreContainer>,
) => Partial<StoreSettings & { persistence: Persistence }>

const PROGRAMS: Readonly<Record<StoreServer['kind'], RegExp>> = {
  Redis: /^(redis(-stack)?|valkey|keydb)-server$/,
  PostgreSQL: /^post(gres|master)$/,
  MySQL: /^(mysqld|mariadbd)(.safe)?$/,
  MongoDB: /^mongod$/,
}
const KINDS = Object.keys(PROGRAMS) as StoreServer['kind'][]
const STACK_FILE = '/redis-stack.conf'
const INCLUDES_MAX = 32
/** A save starts only after the previous one, and takes time itself, in ms. */
const REDIS_SAVE_MS = 60_000
/** While its last fsync is in progress, Redis postpones a write for 2 s. */
const REDIS_EVERYSEC_MS = 5_000
/** Three times the highest `wal_writer_delay`. */
const POSTGRES_DELAY_MS = 30_000
/** Twice the highest `commitIntervalMs`. */
const MONGODB_DELAY_MS = 1_000
const SYNCHRONOUS_COMMIT = /synchronous[_-]commit(?:_mode)?(?:%3D|%20|\W)+(\w+)/gi
const INNODB_FLUSH = /innodb[_-]flush[_-]log[_-]at[_-]trx[_-]commit\W+(\w+)/gi
const INNODB_TIMEOUT = /innodb[_-]flush[_-]log[_-]at[_-]timeout\W+(\d+)/gi

const lastValue = (pattern: RegExp, texts: readonly string[]): string =>
  [...texts.join('\n').matchAll(pattern)].at(-1)?.[1] ?? ''

/** Whether arguments or variables, of PostgreSQL or of a client, turn `synchronous_commit` off. */
const commitsAsynchronously = (texts: readonly string[]): boolean =>
  /^(off?|f(alse)?|no?|0)$/i.test(lastValue(SYNCHRONOUS_COMMIT, texts))

/** Whether a command or a variable lets PostgreSQL, MySQL or MariaDB acknowledge a commit that its files lack. */
export const relaxesCommits = (words: readonly string[]): boolean =>
  commitsAsynchronously(words) || lastValue(INNODB_FLUSH, words) === '0'

/** Returns the settings of each data store in a container. A client that turns `synchronous_commit` off counts as one. */
export function storeSettings({ servers, read = () => null, ...rest }: StoreContainer): StoreSettings[] {
  const container = { ...rest, servers: servers ?? [], read }
  const suggested = suggestedServers(container).filter(({ kind }) => !servers?.some((server) => server.kind === kind))
  const all = [...container.servers, ...suggested]
  if (!all.some(({ kind }) => kind === 'PostgreSQL') && commitsAsynchronously([...rest.env, ...rest.words]))
    all.push({ kind: 'PostgreSQL', args: null })
  return all.map((server) => {
    // The node would have found the server of a script.
    const isAbsent =
      servers && suggested.includes(server) && server.kind === 'Redis' && !server.args && !isBitnami(rest)
    const settings = isAbsent ? { persistence: 'none' } : READERS[server.kind](server, container)
    return { persistence: 'write-ahead', maxDelayMs: null, directory: '', ...settings }
  })
}

const kindOf = (word: string): StoreServer['kind'] | undefined =>
  KINDS.find((kind) => PROGRAMS[kind].test(posix.basename(word)))

const namesRedis = (words: readonly string[]): boolean =>
  words.flatMap(fieldsOf).some((word) => kindOf(word) === 'Redis')

const isBitnami = ({ image, words }: StoreContainer): boolean =>
  /(^|\/)bitnami\w*\//.test(image) || words.some((word) => word.startsWith('/opt/bitnami/'))

function suggestedServers({ image, words: all, env }: StoreContainer): StoreServer[] {
  const words = all.slice(Number(posix.basename(all[0] ?? '') === 'docker-entrypoint.sh'))
  const script = words.find((_, i) => /^-\w*c$/.test(words[i - 1] ?? '') && /sh$/.test(words[i - 2] ?? ''))
  const expanded = script?.replace(/\$\{?(\w+)\}?/g, (text, name: string) => variable(env, name) ?? text)
  const commands = expanded
    ?.replace(/\\\n/g, ' ')
    .split(/&&|\|\||[;\n]/)
    .map(fieldsOf) ?? [words]
  const named = commands.flatMap((argv): StoreServer | [] => {
    // PostgreSQL's programs have the names of users and hosts.
    const start = argv.findIndex((word, i) => kindOf(word) && (kindOf(word) !== 'PostgreSQL' || i === 0))
    return start < 0 ? [] : { kind: kindOf(argv[start]!)!, args: argv.slice(start + 1) }
  })
  const name = storeOfImage(image)?.name.replace('MariaDB', 'MySQL')
  const kind = KINDS.find((known) => known === name)
  if (named.length > 0 || !kind) return named
  // The image's entrypoint puts its server before options. Another program is a client.
  if (/^$|^-|\.conf$/.test(words[0] ?? '')) return [{ kind, args: words }]
  return commands.flat().some((word) => word.endsWith('.sh')) ? [{ kind, args: null }] : []
}

const variable = (env: readonly string[], name: string): string | undefined =>
  env.findLast((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1)

/** Splits a line of Redis's configuration, or a simple command. */
export const fieldsOf = (line: string): string[] =>
  [...line.matchAll(/"([^"]*)"|'([^']*)'|\S+/g)].map(([field, double, single]) => double ?? single ?? field)

/** Returns Redis's arguments as the directives that follow those of its configuration file. One argument may hold a whole directive. */
export function redisDirectives(args: readonly string[]): string[][] {
  const directives: string[][] = []
  for (const arg of args)
    if (arg.startsWith('--')) directives.push(fieldsOf(arg.slice(2)))
    else if (directives.length > 0) directives.at(-1)!.push(arg)
    else directives.push(['include', arg])
  return directives
}

/** Returns the arguments of a Redis, with those that its image makes from variables. The official image of Redis reads none. */
function redisArguments({ args }: StoreServer, container: Required<StoreContainer>): string[] | null {
  const { image, words, env, read } = container
  const flags = (name: string): string[] => fieldsOf(variable(env, name) ?? '')
  const name = /valkey/.test(image) || variable(env, 'BITNAMI_APP_NAME') === 'valkey' ? 'valkey' : 'redis'
  if (isBitnami(container) && !namesRedis(words)) {
    const [prefix, file] = [name.toUpperCase(), `/opt/bitnami/${name}/etc/${name}.conf`]
    const appendOnly = variable(env, `${prefix}_AOF_ENABLED`) ?? 'yes'
    const points = flags(`${prefix}_RDB_POLICY`).flatMap((point) => point.split('#'))
    return [
      ...(read(file) === null ? ['--appendonly', appendOnly, '--save', ...points] : [file]),
      ...flags(`${prefix}_EXTRA_FLAGS`),
      ...words.slice(words.findLastIndex((word) => word.endsWith('.sh')) + 1),
    ]
  }
  if (/redis-stack/.test(image) && !namesRedis(words))
    return [...(read(STACK_FILE) === null ? [] : [STACK_FILE]), ...flags('REDIS_ARGS')]
  return args && [...args, ...(name === 'valkey' ? flags('VALKEY_EXTRA_FLAGS') : [])]
}

const redisSettings: Reader = (server, container) => {
  const args = redisArguments(server, container)
  if (!args) return { persistence: 'redis-unknown' }
  const directives = redisDirectives(args)
  const values = new Map([
    ['appendonly', 'no'],
    ['appendfsync', 'everysec'],
  ])
  // Pairs of seconds and changes. Null stands for the defaults, which the first directive replaces.
  let points: number[] | null = null
  let [directory, includes, arePointsKnown] = [server.cwd ?? '', 0, true]
  for (let next = directives.shift(); next; next = directives.shift()) {
    const [key, value] = [next[0]?.toLowerCase() ?? '', next[1] ?? '']
    if (key === 'dir') directory = posix.resolve('/', directory, value)
    else if (key === 'save') {
      const numbers = fieldsOf(next.slice(1).join(' ')).map(Number)
      arePointsKnown ||= numbers.length === 0
      points = numbers.length === 0 ? [] : [...(points ?? []), ...numbers]
    } else if (key === 'include') {
      const text = ++includes > INCLUDES_MAX ? null : container.read(posix.resolve('/', directory, value))
      directives.unshift(...(text ?? '').split('\n').flatMap((line) => (/^\s*\w/.test(line) ? [fieldsOf(line)] : [])))
      if (text !== null) continue
      values.clear()
      arePointsKnown = false
    } else values.set(key, value.toLowerCase())
  }
  directory = server.directory ?? directory
  const [appendOnly, fsync] = [values.get('appendonly'), values.get('appendfsync') ?? '']
  const isReplica = !['no', undefined].includes(values.get('replicaof') ?? values.get('slaveof'))
  const savesNothing = appendOnly === 'no' && arePointsKnown && points?.length === 0
  if (
    savesNothing ||
    isReplica ||
    args.includes('--sentinel') ||
    /^allkeys-/.test(values.get('maxmemory-policy') ?? '')
  )
    return { persistence: 'redis-cache' }
  if (appendOnly === 'yes' && ['always', 'no'].includes(fsync)) return { persistence: 'redis-append-only', directory }
  if (appendOnly === 'yes' && fsync === 'everysec')
    return { persistence: 'redis-everysec', maxDelayMs: REDIS_EVERYSEC_MS, directory }
  if (appendOnly !== 'no') return { persistence: 'redis-unknown' }
  // Only a save point for a single change limits the time.
  const seconds = (points ?? [3600, 1]).filter((value, i, all) => i % 2 === 0 && value >= 0 && all[i + 1]! <= 1)
  const maxDelayMs = arePointsKnown && seconds.length > 0 ? Math.min(...seconds) * 1000 + REDIS_SAVE_MS : null
  return { persistence: 'redis-save-points', maxDelayMs, directory }
}

/** Returns the lines of configuration files of PostgreSQL or MySQL, with those that they include, and without comments. */
function configurationLines(paths: readonly string[], read: Required<StoreContainer>['read']): string[] {
  let includes = 0
  const linesOf = (path: string): string[] =>
    (read(path) ?? '').split('\n').flatMap((line) => {
      const [, directive, operand = ''] = /^\s*!?(include\w*)[\s=]+'?([^'\s]+)/.exec(line) ?? []
      if (!directive) return /^\s*[^\s#;]/.test(line) ? line.split('#', 1) : []
      if (++includes > INCLUDES_MAX) return []
      const target = posix.resolve('/', posix.dirname(path), operand)
      if (!directive.endsWith('dir')) return linesOf(target)
      const names = (read(`${target}/`) ?? '').split('\n').filter((name) => /\.co?nf$/.test(name))
      return names.sort().flatMap((name) => linesOf(`${target}/${name}`))
    })
  return paths.flatMap(linesOf)
}

const postgresSettings: Reader = ({ args, directory }, { words, env, read }) => {
  // The server records its arguments there, however it was started.
  const options = (directory && read(`${directory}/postmaster.opts`)) || (args ?? words).join(' ')
  const configurationDirectory = lastValue(/-D["\s]*(\/[^"\s]+)/g, [options]) || directory
  const files = [
    lastValue(/config[_-]file=([^"\s]+)/g, [options]) ||
      (configurationDirectory && `${configurationDirectory}/postgresql.conf`),
    directory && `${directory}/postgresql.auto.conf`,
  ]
  const lines = configurationLines(
    files.flatMap((path) => path || []),
    read,
  )
  // A variable such as PGOPTIONS overrides the server's setting for the clients that have it.
  return commitsAsynchronously([...lines, options]) || commitsAsynchronously(env)
    ? { persistence: 'postgres-asynchronous', maxDelayMs: POSTGRES_DELAY_MS }
    : {}
}

const mysqlSettings: Reader = ({ args }, { words, env, read }) => {
  const named = lastValue(/--defaults-(?:extra-)?file=(\S+)/g, args ?? words)
  const files = [
    '/etc/my.cnf',
    '/etc/mysql/my.cnf',
    '/opt/bitnami/mysql/conf/my.cnf',
    '/opt/bitnami/mariadb/conf/my.cnf',
  ]
  const texts = [...configurationLines(named ? [...files, named] : files, read), ...env, ...(args ?? words)]
  if (lastValue(INNODB_FLUSH, texts) !== '0') return {}
  const seconds = Math.max(1, Number(lastValue(INNODB_TIMEOUT, texts)))
  return { persistence: 'innodb-delayed', maxDelayMs: 2 * seconds * 1000 }
}

/** The default write concern waits for the journal only in a replica set. */
const mongodbSettings: Reader = ({ args }, { words, env, read }) => {
  const file = lastValue(/(?:--config|-f)[\s=]+(\S+)/g, args ?? words)
  const texts = [...(args ?? words), ...env, ...configurationLines(file ? [file] : [], read)]
  return /replSet|REPLICA_SET_MODE=\w/.test(texts.join(' '))
    ? {}
    : { persistence: 'mongodb-standalone', maxDelayMs: MONGODB_DELAY_MS }
}

const READERS: Readonly<Record<StoreServer['kind'], Reader>> = {
  Redis: redisSettings,
  PostgreSQL: postgresSettings,
  MySQL: mysqlSettings,
  MongoDB: mongodbSettings,
}

/** Whether the container may run a Redis, which needs no volume to accept writes. */
export const mayRunRedis = ({ image, words }: StoreContainer): boolean =>
  storeOfImage(image) === REDIS || namesRedis(words)
