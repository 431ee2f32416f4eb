import { lstat, mkdir, readdir, rename, rm, symlink } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { stringifyJson, writeSmallFiles } from '../../common/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'

/**
 * Files that other programs look for below the data root of an engine, in the places where dockerd has them:
 *
 *     containers -> docker/containers          files from there are mounted over a container's own; programs in it find "docker/containers/ID" in mountinfo
 *     containers/ID/config.v2.json             its name and labels: Fluent Bit
 *     image/overlay2/layerdb/mounts/ID/mount-id, overlay2/MOUNT/diff      its writable layer: cAdvisor
 *
 * Shoal itself reads none of them.
 */
const LAYERS = 'image/overlay2/layerdb/mounts'

const codeOf = (caught: unknown): string => (caught as NodeJS.ErrnoException).code ?? ''

/** Older data roots have the directory itself under this name. It is moved, except if it is a mount of its own. */
export async function openContainersDir(dataRoot: string): Promise<void> {
  const name = join(dataRoot, 'containers')
  const real = join(dataRoot, 'docker/containers')
  await mkdir(dirname(real), { recursive: true, mode: 0o710 })
  const found = await lstat(name).catch((caught) => {
    if (codeOf(caught) !== 'ENOENT') throw caught
    return null
  })
  if (found?.isSymbolicLink()) return
  try {
    if (found) await rename(name, real)
    else await mkdir(real, { recursive: true, mode: 0o710 })
  } catch (caught) {
    if (!['EBUSY', 'EXDEV', 'ENOTEMPTY'].includes(codeOf(caught))) throw caught
    return
  }
  await symlink('docker/containers', name)
}

/** Creates or updates these files. No container depends on them, so a failure is only logged. */
export async function updateDockerFiles(ctx: EngineContext, container: Container): Promise<void> {
  await writeDockerFiles(ctx.options.dataRoot, container).catch((caught) =>
    ctx.logger.warn('failed to write container metadata for monitoring tools', {
      containerId: container.id,
      error: String(caught),
    }),
  )
}

/** Nothing is flushed to the disk. */
async function writeDockerFiles(dataRoot: string, container: Container): Promise<void> {
  const { record: r, rootfs, dir } = container
  const mount = join(dataRoot, LAYERS, r.id)
  const layer = join(dataRoot, 'overlay2', r.id)
  const description = {
    ID: r.id,
    Created: new Date(r.createdMs).toISOString(),
    Path: r.path,
    Args: r.args,
    Config: r.config,
    Image: r.image,
    Name: `/${r.name}`,
    Driver: 'overlay2',
    LogPath: container.logPath,
  }
  await writeSmallFiles([
    { file: join(dir, 'config.v2.json'), text: stringifyJson(description), mode: 0o600 },
    { folder: mount, mode: 0o710 },
    { file: join(mount, 'mount-id'), text: r.id },
    { folder: layer, mode: 0o710 },
    { link: join(layer, 'diff'), to: relative(layer, rootfs.upper) },
  ])
}

/** The container's directories outside of its own. */
export const dockerFiles = (dataRoot: string, id: string): string[] =>
  [LAYERS, 'overlay2'].map((dir) => join(dataRoot, dir, id))

/** Removes these files of a container. */
export async function removeDockerFiles(dataRoot: string, id: string): Promise<void> {
  for (const dir of dockerFiles(dataRoot, id)) await rm(dir, { recursive: true, force: true })
}

/** The ids of containers that have such files. */
export async function listDockerFiles(dataRoot: string): Promise<string[]> {
  const of = (dir: string): Promise<string[]> => readdir(join(dataRoot, dir)).catch(() => [])
  return [...new Set([...(await of(LAYERS)), ...(await of('overlay2'))])]
}
