import { posix } from 'node:path'
import { didYouMean } from '../../common/suggest.js'
import { CACHE_MODE, type CacheSharing, type RunMount, type Tree } from '../graph.js'
import { dockerfileError } from './source-error.js'
import { csvFields, parseBoolean, parseBytes } from './values.js'

const TYPES = ['bind', 'cache', 'tmpfs', 'secret', 'ssh'] as const
const SHARING: readonly CacheSharing[] = ['shared', 'private', 'locked']
type MountType = (typeof TYPES)[number]

/** Names that mean the same as another. */
const ALIASES: Readonly<Record<string, string>> = {
  src: 'source',
  dst: 'target',
  destination: 'target',
  ro: 'readonly',
  rw: 'readwrite',
}
const KEYS = 'type from source target readonly readwrite id sharing required size mode uid gid env'.split(' ')
/** Keys that may have no value. */
const SWITCHES = ['readonly', 'readwrite', 'required']
const OWNERS = ['mode', 'uid', 'gid']

const SECRET_MODE = 0o400
const SSH_MODE = 0o600

/** The stage, context or image that a mount names; "" if there is none. It is needed before variables are known. */
export function mountFrom(text: string): string {
  const field = csvFields(text).find((f) => /^from=/i.test(f))
  const from = field?.slice('from='.length) ?? ''
  if (/\$./.test(from)) throw dockerfileError("'from' doesn't support variable expansion, define alias stage instead")
  return from
}

/** The fields of a mount by name. Each is checked on its own. */
class Fields {
  constructor(
    readonly type: MountType,
    private readonly values: ReadonlyMap<string, string>,
  ) {}

  has(key: string): boolean {
    return this.values.has(key)
  }

  text(key: string): string {
    return this.values.get(key) ?? ''
  }

  isTrue(key: string): boolean {
    return parseBoolean(key, this.values.get(key) ?? 'false')
  }

  number(key: string, base: 8 | 10, otherwise: number): number {
    const text = this.values.get(key)
    if (text === undefined) return otherwise
    const isNumber = (base === 8 ? /^[0-7]{1,10}$/ : /^\d{1,10}$/).test(text)
    const number = Number.parseInt(text, base)
    if (!isNumber || number > 0xffffffff) throw dockerfileError(`invalid value ${text} for ${key}`)
    return number
  }
}

function readFields(text: string, expand: (text: string) => string): Fields {
  const values = new Map<string, string>()
  let type: MountType = 'bind'
  for (const field of csvFields(text)) {
    const equals = field.indexOf('=')
    const written = (equals < 0 ? field : field.slice(0, equals)).toLowerCase()
    const key = Object.hasOwn(ALIASES, written) ? ALIASES[written]! : written
    if (equals < 0 && !SWITCHES.includes(key))
      throw dockerfileError(`invalid field '${field}' must be a key=value pair`)
    if (!KEYS.includes(key))
      throw dockerfileError(
        `unexpected key '${written}' in '${field}'${didYouMean(written, [...KEYS, ...Object.keys(ALIASES)])}`,
      )
    const value = equals < 0 ? 'true' : expand(field.slice(equals + 1))
    if (key === 'type') {
      const known = TYPES.find((t) => t === value.toLowerCase())
      if (!known) throw dockerfileError(`unsupported mount type "${value}"${didYouMean(value, TYPES)}`)
      type = known
    }
    // Both names set the same switch, and the last one counts.
    if (key === 'readwrite') values.set('readonly', String(!parseBoolean(written, value)))
    else values.set(key, value)
  }
  return new Fields(type, values)
}

function check(f: Fields): void {
  const { type } = f
  const refuse = (key: string, isAllowed: boolean): void => {
    if (f.has(key) && !isAllowed) throw dockerfileError(`unexpected key '${key}' for mount type '${type}'`)
  }
  refuse('required', type === 'secret' || type === 'ssh')
  refuse('size', type === 'tmpfs')
  refuse('env', type === 'secret')
  for (const key of OWNERS)
    if (f.has(key) && (type === 'bind' || type === 'tmpfs'))
      throw dockerfileError(`${key} not allowed for "${type}" type mounts`)
  if (f.has('sharing') && type !== 'cache') throw dockerfileError(`invalid cache sharing set for ${type} mount`)
  if (type === 'secret' && f.text('from') !== '') throw dockerfileError('secret mount should not have a from')
  if (type === 'secret' && f.text('source') !== '' && f.text('id') !== '')
    throw dockerfileError("both source and id can't be set")
  if (type === 'ssh' && f.text('source') !== '') throw dockerfileError('ssh does not support source')
}

/** What is known where a mount is read. */
export interface MountContext {
  readonly workingDir: string
  /** How many agents the command has so far. */
  readonly agents: number
  readonly expand: (text: string) => string
  /** The files to mount. Only called for types that have some. */
  readonly tree: (path: string, from: string) => Tree
}

/**
 * Reads one --mount of RUN.
 *
 * @throws invalid `badDockerfile`
 */
export function readMount(text: string, place: MountContext): RunMount {
  const f = readFields(text, place.expand)
  check(f)
  const { type } = f
  if (type === 'secret') return secretMount(f)
  if (type === 'ssh')
    return {
      type,
      id: f.text('id') || 'default',
      target: f.text('target') || `/run/buildkit/ssh_agent.${place.agents}`,
      isRequired: f.isTrue('required'),
      ...owner(f, SSH_MODE),
    }
  const target = posix.resolve('/', place.workingDir, f.text('target') || '.')
  if (target === '/') throw dockerfileError(`invalid mount target ${JSON.stringify(f.text('target') || '/')}`)
  if (type === 'tmpfs') return { type, target, sizeBytes: f.has('size') ? parseBytes('size', f.text('size')) : null }
  const source = posix.resolve('/', f.text('source')).slice(1)
  const isReadOnly = f.has('readonly') ? f.isTrue('readonly') : type === 'bind'
  const from = f.text('from')
  if (type === 'bind') return { type, target, from: place.tree(source, from), source, isWritable: !isReadOnly }
  const sharing = SHARING.find((s) => s === (f.text('sharing').toLowerCase() || 'shared'))
  if (!sharing)
    throw dockerfileError(`unsupported sharing value "${f.text('sharing')}"${didYouMean(f.text('sharing'), SHARING)}`)
  return {
    type,
    target,
    id: f.text('id') || posix.normalize(f.text('target')),
    sharing,
    from: from === '' ? null : place.tree(source, from),
    source,
    isWritable: !isReadOnly,
    ...owner(f, CACHE_MODE),
  }
}

const owner = (f: Fields, mode: number): { mode: number; uid: number; gid: number } => ({
  mode: f.number('mode', 8, mode),
  uid: f.number('uid', 10, 0),
  gid: f.number('gid', 10, 0),
})

function secretMount(f: Fields): RunMount {
  const target = f.text('target')
  const id = f.text('source') || f.text('id') || posix.basename(target)
  if (id === '') throw dockerfileError('invalid secret mount. one of source, target required')
  const env = f.has('env') ? f.text('env') || id : null
  const file = target || (env === null ? `/run/secrets/${posix.basename(id)}` : null)
  return { type: 'secret', id, target: file, env, isRequired: f.isTrue('required'), ...owner(f, SECRET_MODE) }
}
