import { scryptSync } from 'node:crypto'
import { posix } from 'node:path'
import { API_SOCKET_CONFIG } from './api-socket.js'
import type { ContainerRequest } from './container.js'
import type { FileObject, Service } from './model.js'
import type { Project } from './project.js'
import type { FileReference, Mount } from './service-fields.js'
import type { Container } from './steps.js'
import { composeError } from './tree.js'

/** The JSON body of a request to the Engine API. */
export type Body = Readonly<Record<string, unknown>>

/** A file whose content is not on this host's disk. It is copied into the container before that starts. */
export interface InjectedFile {
  readonly path: string
  readonly content: string
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

const target = (f: FileReference, directory: string): string => {
  const path = f.target || f.source!
  return posix.isAbsolute(path) ? path : `${directory}/${path}`
}

/** A path in a container as the engine reports it: absolute, and without a slash at its end. */
const cleanPath = (path: string): string => posix.resolve('/', path)

function* files(
  p: Project,
  s: Service,
): Generator<{ file: FileObject; use: FileReference; path: string; kind: string }> {
  for (const use of s.secrets ?? [])
    yield { file: p.secrets[use.source!]!, use, path: target(use, '/run/secrets'), kind: 'secret' }
  for (const use of s.configs ?? []) yield { file: p.configs[use.source!]!, use, path: target(use, ''), kind: 'config' }
}

/**
 * The secrets and configs of a service that must be copied into its containers.
 *
 * @throws invalid `composeFile` if the content comes from a variable that is not set, or the root is read-only
 */
export function injectedFiles(p: Project, s: Service): InjectedFile[] {
  return [...files(p, s)].flatMap(({ file, use, path, kind }) => {
    if (file.file || file.external) return []
    if (s.read_only)
      throw composeError(
        `the ${kind} ${use.source} cannot be copied into a container with read_only: true: give it a "file", which is mounted, or remove read_only`,
      )
    if (file.content === undefined)
      throw composeError(
        `the ${kind} ${use.source} takes its content from the variable ${file.environment}, which is not set`,
      )
    return [
      { path, content: file.content, uid: Number(use.uid) || 0, gid: Number(use.gid) || 0, mode: use.mode ?? 0o444 },
    ]
  })
}

/**
 * The value of the label by which a container is replaced when the content of a copied file changes. Undefined if there
 * is no such file, or if its variable is not set. The hash is slow, since whoever inspects the container can read it.
 */
export function injectedFilesHash(p: Project, s: Service): string | undefined {
  // A credential helper may return another token each time.
  const contents = [...files(p, s)].flatMap(({ file, use, path }) =>
    file.file || file.external || use.source === API_SOCKET_CONFIG ? [] : [[path, file.content]],
  )
  if (contents.length === 0 || contents.some(([, content]) => content === undefined)) return undefined
  return scryptSync(JSON.stringify(contents), p.name, 16).toString('hex')
}

/**
 * The Binds, Mounts and Tmpfs of a container, as HostConfig has them. Volumes without a name are taken over from the
 * container that it replaces.
 */
export function mounts(p: Project, service: Service, r: ContainerRequest): object {
  const binds: string[] = []
  const all = new Map<string, object>()
  const inherited = anonymousVolumes(service, r)
  for (const [path, m] of inherited) all.set(path, m)
  for (const v of service.volumes ?? []) {
    const path = posix.normalize(v.target!).replace(/(.)\/$/, '$1')
    if (inherited.has(path)) continue
    // Only binds in this form create missing directories on the host and accept the letters for SELinux.
    const isShort = v.bind && (v.bind.create_host_path !== false || v.bind.selinux)
    if (v.type === 'bind' && isShort && !recursiveOptions(v)) binds.push(bind(v))
    else all.set(path, mount(p, v, path))
  }
  for (const { file, use, path, kind } of files(p, service)) {
    if (file.external)
      throw composeError(`the external ${kind} ${use.source} is a swarm object: containers cannot use it`)
    if (file.driver || file.template_driver) throw composeError(`the ${kind} ${use.source}: drivers are not supported`)
    if (file.file && !all.has(path)) all.set(path, { Type: 'bind', Source: file.file, Target: path, ReadOnly: true })
  }
  return {
    Binds: binds,
    Mounts: [...all.values()],
    Tmpfs: Object.fromEntries((service.tmpfs ?? []).map((t) => [t.split(':')[0]!, t.split(':').slice(1).join(':')])),
  }
}

/**
 * Whether a container mounts the volumes, and the files of secrets and configs, that the project names now. The hash of
 * its service has only their keys.
 */
export function hasCurrentMounts(p: Project, s: Service, c: Container): boolean {
  const mountAt = (path: string) => c.Mounts?.find((m) => cleanPath(m.Destination) === cleanPath(path))
  const volumes = s.volumes ?? []
  for (const v of volumes) {
    const name = v.type === 'volume' && v.source ? p.volumes[v.source]?.name : undefined
    const actual = mountAt(v.target!)?.Name
    if (name && actual && actual !== name) return false
  }
  const seen = new Set(volumes.map((v) => cleanPath(v.target!)))
  for (const { file, path } of files(p, s)) {
    if (!file.file || seen.has(cleanPath(path))) continue
    seen.add(cleanPath(path))
    const actual = mountAt(path)
    if (actual?.Type === 'bind' && cleanPath(actual.Source) !== cleanPath(file.file)) return false
  }
  return true
}

/**
 * The volumes without a name of the container that is replaced, by their paths. The new one gets them, so that their
 * data is not lost.
 */
function anonymousVolumes(s: Service, r: ContainerRequest): Map<string, object> {
  const unnamed = new Set([
    ...r.image.volumes.map(cleanPath),
    ...(s.volumes ?? []).filter((v) => v.type === 'volume' && !v.source).map((v) => cleanPath(v.target!)),
  ])
  const named = new Set((s.volumes ?? []).filter((v) => v.source).map((v) => cleanPath(v.target!)))
  return new Map(
    (r.replaces?.Mounts ?? [])
      .map((m) => ({ ...m, Destination: cleanPath(m.Destination) }))
      .filter((m) => m.Type === 'volume' && m.Name && unnamed.has(m.Destination) && !named.has(m.Destination))
      .map((m) => [m.Destination, { Type: 'volume', Source: m.Name, Target: m.Destination, ReadOnly: !m.RW }]),
  )
}

function bind(v: Mount): string {
  const options = [v.read_only ? 'ro' : 'rw', v.bind?.selinux, v.bind?.propagation].filter(Boolean)
  return `${v.source}:${v.target}:${options.join(',')}`
}

const RECURSIVE_OPTIONS = new Map([
  ['disabled', 'NonRecursive'],
  ['writable', 'ReadOnlyNonRecursive'],
  ['readonly', 'ReadOnlyForceRecursive'],
])

/** The BindOptions for `bind.recursive`, which an entry of Binds cannot express; null for the default. */
function recursiveOptions({ bind, target }: Mount): object | null {
  if (!bind?.recursive || bind.recursive === 'enabled') return null
  const option = RECURSIVE_OPTIONS.get(bind.recursive)
  if (!option)
    throw composeError(
      `mount ${target}: bind.recursive "${bind.recursive}" is not valid: use enabled, disabled, writable or readonly`,
    )
  if (bind.selinux) throw composeError(`mount ${target}: bind.recursive and bind.selinux cannot be used together`)
  return { [option]: true, ...(bind.create_host_path !== false ? { CreateMountpoint: true } : {}) }
}

function mount(p: Project, v: Mount, path: string): object {
  const volume = v.type === 'volume' && v.source ? p.volumes[v.source] : undefined
  return {
    Type: v.type,
    ...(v.source ? { Source: volume?.name ?? v.source } : {}),
    Target: path,
    ReadOnly: v.read_only ?? false,
    ...(v.consistency ? { Consistency: v.consistency } : {}),
    ...(v.type === 'bind' && v.bind
      ? { BindOptions: { Propagation: v.bind.propagation ?? '', ...recursiveOptions(v) } }
      : {}),
    ...(v.type === 'volume' && v.volume
      ? {
          VolumeOptions: { NoCopy: v.volume.nocopy ?? false, Subpath: v.volume.subpath ?? '', Labels: v.volume.labels },
        }
      : {}),
    ...(v.type === 'image' && v.image ? { ImageOptions: { Subpath: v.image.subpath ?? '' } } : {}),
    ...(v.type === 'tmpfs' && v.tmpfs
      ? { TmpfsOptions: { SizeBytes: v.tmpfs.size ?? 0, Mode: v.tmpfs.mode ?? 0 } }
      : {}),
  }
}
