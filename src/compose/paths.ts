import { posix } from 'node:path'
import { below, type Rules, rules } from './rules.js'
import { changeEach, type DocumentPath, isMapping, type Mapping, type Tree } from './tree.js'

/** The directory at which relative paths start, and the one that ~ stands for. */
export interface Base {
  readonly directory: string
  readonly home: string
  /** Receives the source of each bind mount, as an absolute path and as it was written. */
  readonly onBindSource?: (path: string, written: string) => void
}

type Resolve = (value: Tree, base: Base, at: DocumentPath) => Tree

/** Makes a path absolute. "" and Windows paths stay as they are. */
export function absolutePath(path: string, base: Base): string {
  if (path === '') return path
  const full = path.startsWith('~') ? posix.resolve(base.home, `.${path.slice(1)}`) : path
  // Paths of Windows are left to the engine.
  if (posix.isAbsolute(full) || /^(?:[A-Za-z]:|\\\\)/.test(full)) return full
  return posix.resolve(base.directory, full)
}

const REMOTE = /^(?:https?:\/\/|git:\/\/|ssh:\/\/|github\.com\/|git@|service:)|:\/\//

/**
 * Whether docker takes a build context for a repository, an archive or another service's image, and not for a
 * directory.
 */
export const isRemote = (context: string): boolean => REMOTE.test(context)

const path: Resolve = (v, base) => (typeof v === 'string' ? absolutePath(v, base) : v)
const context: Resolve = (v, base) => (typeof v === 'string' && !isRemote(v) ? absolutePath(v, base) : v)

function bindSource(written: string, base: Base): string {
  const source = absolutePath(written, base)
  base.onBindSource?.(source, written)
  return source
}

const PATHS = rules<Resolve>({
  'services.*.build.context': context,
  'services.*.build.additional_contexts.*': context,
  'services.*.build.ssh.*': path,
  'services.*.env_file.*.path': path,
  'services.*.label_file.*': path,
  'services.*.develop.watch.*.path': path,
  'services.*.volumes.*': (v, base, at) => {
    if (!isMapping(v) || v.type !== 'bind') return v
    if (typeof v.source !== 'string' || v.source === '') at.fail('a mount of type bind needs a source')
    v.source = bindSource(v.source as string, base)
    return v
  },
  'configs.*.file': path,
  'secrets.*.file': path,
  // A volume of the local driver that is a directory on the host.
  'volumes.*': (v, base) => {
    if (!isMapping(v) || v.driver !== 'local' || !isMapping(v.driver_opts)) return v
    const { o, device } = v.driver_opts
    if (o === 'bind' && typeof device === 'string') v.driver_opts.device = bindSource(device, base)
    return v
  },
})

/** Makes all paths of a project absolute, in place. */
export function resolvePaths(value: Mapping, base: Base, top: DocumentPath): void {
  resolve(value, base, top, PATHS)
}

function resolve(value: Tree, base: Base, at: DocumentPath, here: Rules<Resolve> | undefined): Tree {
  if (!here) return value
  if (here.rule) return here.rule(value, base, at)
  changeEach(value, at, (v, inner, key) => resolve(v, base, inner, below(here, key)))
  return value
}
