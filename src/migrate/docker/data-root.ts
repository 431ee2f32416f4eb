import { stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { invalid } from '../../common/errors.js'
import { listIfExists, readIfExists, readJson } from '../files.js'

const SETTINGS = '/etc/docker/daemon.json'
const DEFAULT_ROOT = '/var/lib/docker'
const CONTAINERD_SETTINGS = '/etc/containerd/config.toml'
const CONTAINERD_ROOT = '/var/lib/containerd'

/** Where dockerd keeps its files. */
export interface DockerRoot {
  readonly path: string
  /** The directories where containerd may keep images for this dockerd. */
  readonly containerd: readonly string[]
  /** Whether images are in containerd's store; null if the settings do not say. */
  readonly usesContainerd: boolean | null
  /** Keys of daemon.json that the operator should look at. */
  readonly settings: readonly string[]
}

/**
 * Finds dockerd's data root. `from` is used in place of the one in dockerd's settings; it may be a copy on another
 * disk, so this host's settings are not applied to it. `settings` is their path.
 */
export async function findDockerRoot(from: string | null, settings = SETTINGS): Promise<DockerRoot> {
  const read = (await readJson(settings)) ?? {}
  const own = read['data-root'] ?? read.graph ?? DEFAULT_ROOT
  const path = resolve(from ?? String(own))
  const isOwn = path === resolve(String(own))
  const found = await stat(path).catch(() => null)
  if (!found?.isDirectory())
    throw invalid(
      'noDockerRoot',
      `there is no data root of dockerd at ${path}: name it with --from DIR (dockerd's setting "data-root")`,
      { path },
    )
  const names = await listIfExists(path)
  if (!names.includes('containers') || !names.some((n) => n === 'image' || n === 'network'))
    throw invalid(
      'noDockerRoot',
      `${path} is not a data root of dockerd: it holds ${names.slice(0, 5).join(', ') || 'nothing'}`,
      {
        path,
      },
    )
  // With userns-remap, dockerd keeps everything in a directory that is named after the ids, and all owners are shifted.
  const shifted = names.find((n) => /^\d+\.\d+$/.test(n))
  if (isOwn && read['userns-remap'] && shifted)
    throw invalid(
      'usernsRemap',
      `dockerd runs with "userns-remap": what is in ${join(path, shifted)} has shifted owners and cannot be taken over; use docker save and docker cp`,
      { path, remappedPath: join(path, shifted) },
    )
  const features = (isOwn && (read.features as Record<string, unknown> | undefined)) || {}
  const snapshotter = features['containerd-snapshotter']
  return {
    path,
    // If dockerd finds no running containerd, it starts its own.
    containerd: [join(path, 'containerd', 'daemon'), ...(isOwn ? [await containerdRoot()] : [])],
    usesContainerd: typeof snapshotter === 'boolean' ? snapshotter : null,
    settings: isOwn ? Object.keys(read).filter((k) => !['data-root', 'graph', 'features'].includes(k)) : [],
  }
}

/** The value of `root` before the first table of containerd's settings. */
async function containerdRoot(): Promise<string> {
  const text = (await readIfExists(CONTAINERD_SETTINGS))?.toString('utf8') ?? ''
  const top = text.split(/^\s*\[/m)[0]!
  return /^\s*root\s*=\s*["'](.+?)["']/m.exec(top)?.[1] ?? CONTAINERD_ROOT
}
