import { posix } from 'node:path'
import { ignoreMatcher, readIgnoreFile } from '../common/path-patterns.js'
import type { Project } from './project.js'
import type { Hook } from './service-fields.js'
import { composeError } from './tree.js'

/** An entry of develop.watch, with functions that say which files it covers. */
export interface WatchRule {
  readonly service: string
  readonly path: string
  readonly action: string
  /** The directory in the container to which files are copied; null if they are not. */
  readonly target: string | null
  readonly exec: Hook | null
  /** Whether all existing files are copied when the watch begins. */
  readonly isInitial: boolean
  readonly isWanted: (path: string) => boolean
  /** Whether no file below the directory can matter, so that it need not be watched. */
  readonly isPruned: (directory: string) => boolean
}

/** A file of the host that was added, changed or removed, and its path in the containers. */
export interface Change {
  readonly from: string
  readonly to: string
}

/** What a service needs after files have changed. If `rebuilds` is set, the rest is not needed. */
export interface WatchWork {
  readonly service: string
  readonly rebuilds: boolean
  readonly copied: readonly Change[]
  readonly restarts: boolean
  readonly execs: readonly Hook[]
}

/** Temporary and metadata files of editors and tools. */
const EDITOR_FILES = [
  ...['**/*~', '**/.*.sw?', '**/4913', '**/.#*', '**/#*#', '**/*___jb_???___', '**/.goutputstream-*'],
  ...['**/.idea', '**/.DS_Store', '**/._*', '**/.git'],
]

const inside = (directory: string, path: string): string | null => {
  if (path === directory) return ''
  const prefix = directory.endsWith('/') ? directory : `${directory}/`
  return path.startsWith(prefix) ? path.slice(prefix.length) : null
}

/** Reads patterns as lines of a .dockerignore, which removes a slash at the end. */
const cleaned = (patterns: readonly string[] = []): string[] => readIgnoreFile(patterns.join('\n'))

/**
 * The rules of all services. `readIgnored` reads the .dockerignore of a directory.
 *
 * @throws invalid `composeFile` if an action lacks what it needs
 */
export function watchRules(
  p: Project,
  readIgnored: (directory: string) => string | null,
  warn: (text: string) => void,
): WatchRule[] {
  return Object.entries(p.services).flatMap(([service, s]) => {
    const context = s.build?.context ?? ''
    const ignored = context.startsWith('/') ? readIgnoreFile(readIgnored(context) ?? '') : []
    const isIgnored = ignoreMatcher(ignored)
    return (s.develop?.watch ?? []).flatMap((w, i): WatchRule[] => {
      const { path = '', action = '', target = '' } = w
      const at = `services.${service}.develop.watch[${i}]`
      const isSync = action.startsWith('sync')
      if (action === 'rebuild' && !s.build) throw composeError(`${at}: the action rebuild needs a build section`)
      if (action === 'sync+exec' && !w.exec?.command?.length)
        throw composeError(`${at}: the action sync+exec needs exec.command`)
      const mount = s.volumes?.find((v) => v.type === 'bind' && inside(v.source ?? '', path) !== null)
      if (isSync && mount) {
        warn(`${at}: ${path} is mounted at ${mount.target} already: it is not watched`)
        return []
      }
      const isOut = ignoreMatcher([...EDITOR_FILES, ...cleaned(w.ignore)])
      const includes = w.include?.length ? ignoreMatcher(cleaned(w.include)) : () => true
      const isLeftOut = (file: string): boolean => {
        const own = inside(path, file)
        const built = inside(context, file)
        return (!!own && isOut(own)) || (!!built && isIgnored(built))
      }
      const hasExceptions = [...ignored, ...(w.ignore ?? [])].some((x) => x.startsWith('!'))
      return [
        {
          service,
          path,
          action,
          target: isSync ? target : null,
          exec: action === 'sync+exec' ? w.exec! : null,
          isInitial: isSync && (w.initial_sync ?? false),
          isWanted: (file) => {
            const own = inside(path, file)
            return own !== null && !isLeftOut(file) && (own === '' || includes(own))
          },
          isPruned: (directory) => inside(path, directory) === null || (!hasExceptions && isLeftOut(directory)),
        },
      ]
    })
  })
}

const toChange = (r: WatchRule, file: string): Change => ({
  from: file,
  to: posix.join(r.target!, inside(r.path, file)!),
})

/** What each service needs after these files have changed. */
export function workFor(rules: readonly WatchRule[], files: readonly string[]): WatchWork[] {
  const services = [...new Set(rules.map((r) => r.service))]
  return services.flatMap((service) => {
    const met = rules
      .filter((r) => r.service === service)
      .map((r) => ({ r, files: files.filter(r.isWanted) }))
      .filter((m) => m.files.length > 0)
    if (met.length === 0) return []
    const copied = met.flatMap((m) => (m.r.target === null ? [] : m.files.map((f) => toChange(m.r, f))))
    return [
      {
        service,
        rebuilds: met.some((m) => m.r.action === 'rebuild'),
        copied: [...new Map(copied.map((c) => [c.to, c])).values()],
        restarts: met.some((m) => m.r.action === 'restart' || m.r.action === 'sync+restart'),
        execs: [...new Set(met.flatMap((m) => m.r.exec ?? []))],
      },
    ]
  })
}
