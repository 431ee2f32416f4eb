// Where PostgreSQL, Redis and Valkey keep their data, by their command lines and configuration files.
import { posix } from 'node:path'
import { fieldsOf, redisDirectives } from '../../common/rules/store-settings.js'
import { UNKNOWN, VALUE_CHARS_MAX } from './shell-script.js'

/** Valkey uses the files of Redis. */
export type ServerKind = 'PostgreSQL' | 'Redis'

/** The data of one server. */
export interface ServerData {
  readonly kind: ServerKind
  /** In the container. It may contain `UNKNOWN`. */
  readonly directory: string
  /** What it writes there. Empty without persistence; null if that is not known. */
  readonly files: readonly string[] | null
}

/** A program's start. */
export interface Invocation {
  readonly argv: readonly string[]
  readonly variables: ReadonlyMap<string, string>
  readonly cwd: string
  /** Null if the file's content is not known. */
  readonly readConfig: (path: string) => Promise<string | null>
}

/** By the name of the program, which is also that of its process. */
export const SERVERS: ReadonlyMap<string, ServerKind> = new Map([
  ['postgres', 'PostgreSQL'],
  ['postmaster', 'PostgreSQL'],
  ['redis-server', 'Redis'],
  ['valkey-server', 'Redis'],
])
/** PostgreSQL uses all of its directory. */
export const POSTGRES_FILES: readonly string[] = ['.']
export const DEFAULT_APPEND_ONLY_FILE = 'appendonlydir/appendonly.aof'
const INCLUDES_MAX = 8

/** Keeps an unknown part, which `..` would remove. */
export const resolvePath = (cwd: string, path: string): string =>
  path.includes(UNKNOWN) || cwd.length > VALUE_CHARS_MAX ? UNKNOWN : posix.resolve('/', cwd, path)

/** Null if the program is no server. */
export async function serverData(invocation: Invocation): Promise<ServerData | null> {
  const [program = '', ...args] = invocation.argv
  const name = posix.basename(program)
  if (SERVERS.get(name) === 'Redis') return redisData(args, invocation)
  const isPostgres = name === 'pg_ctl' ? args.includes('start') || args.includes('restart') : SERVERS.has(name)
  return isPostgres ? postgresData(args, invocation) : null
}

function postgresData(args: readonly string[], { variables, cwd }: Invocation): ServerData | null {
  if (args.some((arg) => /^(-[V?]|-C.*|--(version|help|describe-config))$/.test(arg))) return null
  const option = (pattern: RegExp): string | undefined =>
    args.flatMap((arg, i) => pattern.exec(/^(-D|--pgdata)$/.test(arg) ? `-D${args[i + 1]}` : arg)?.[1] ?? []).at(-1)
  const directory =
    option(/^(?:--|-c)?data[_-]directory=(.+)/s) ??
    option(/^(?:-D|--pgdata=)(.+)/s) ??
    variables.get('PGDATA') ??
    variables.get('POSTGRESQL_DATA_DIR')
  return { kind: 'PostgreSQL', directory: resolvePath(cwd, directory ?? UNKNOWN), files: POSTGRES_FILES }
}

async function redisData(args: readonly string[], { cwd, readConfig }: Invocation): Promise<ServerData | null> {
  if (/^(-[vh]|--(version|help|test-memory|check-system))$/.test(args[0] ?? '')) return null
  if (args.includes('--sentinel')) return { kind: 'Redis', directory: cwd, files: [] }
  const directives = redisDirectives(args)
  const settings = new Map<string, string>()
  let [directory, includes] = [cwd, 0]
  for (let next = directives.shift(); next; next = directives.shift()) {
    const [key, value] = [next[0]?.toLowerCase() ?? '', next[1] ?? '']
    if (key === 'dir') directory = resolvePath(directory, value)
    else if (key !== 'include') settings.set(key, value)
    else {
      const text = ++includes > INCLUDES_MAX ? null : await readConfig(resolvePath(directory, value))
      if (text === null) return { kind: 'Redis', directory: UNKNOWN, files: null }
      const lines = text.split('\n').filter((line) => /^\s*(dir|include|save|dbfilename|append\w+)\s/i.test(line))
      directives.unshift(...lines.map(fieldsOf))
    }
  }
  const setting = (key: string, otherwise: string): string => settings.get(key) ?? otherwise
  const [appendDirectory, appendFile] = DEFAULT_APPEND_ONLY_FILE.split('/') as [string, string]
  const [save, appendOnly] = [setting('save', 'default'), setting('appendonly', 'no')]
  const files = [
    ...(/^(""|'')?$/.test(save) ? [] : [setting('dbfilename', 'dump.rdb')]),
    ...(appendOnly.toLowerCase() === 'yes'
      ? [`${setting('appenddirname', appendDirectory)}/${setting('appendfilename', appendFile)}`]
      : []),
  ]
  return { kind: 'Redis', directory, files: [save, appendOnly, ...files].join().includes(UNKNOWN) ? null : files }
}
