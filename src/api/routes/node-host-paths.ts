// The routes with which the leader measures and reads an absolute path of this node, to import it into a volume.
import { realpath, stat } from 'node:fs/promises'
import { basename, dirname, resolve } from 'node:path'
import { Readable } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import type { HostPathJson } from '../../common/api/project-plan.js'
import { conflict, invalid } from '../../common/index.js'
import { isSystemPath, overlap } from '../../common/rules/mount-paths.js'
import { summarizeTree } from '../../common/rules/volume-source.js'
import { defaultLayerTool, LayerTool } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { bool, type Query, text } from '../query.js'

/** Registers the routes. */
export function registerNodeHostPaths(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/node/host-path', async ({ query }): Promise<HostPathJson> => {
    const path = localPath(m, text(query as Query, 'path'))
    const stats = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error
    })
    if (!stats?.isDirectory())
      return { Kind: !stats ? 'missing' : stats.isFile() ? 'file' : 'other', SizeBytes: stats?.size ?? 0 }
    if (!bool(query as Query, 'size', true)) return { Kind: 'directory', SizeBytes: 0 }
    return { Kind: 'directory', SizeBytes: await new LayerTool(defaultLayerTool()).usage(await realpath(path)) }
  })

  app.get('/shoal/node/host-path/archive', async ({ query }, reply) => {
    const given = text(query as Query, 'path')
    const path = await realpath(unusedHostPath(m, given))
    const fileName = (await stat(path)).isDirectory() ? null : basename(given)
    return reply.type('application/x-tar').send(Readable.from(archiveOf(path, fileName), { objectMode: false }))
  })
}

function localPath(m: ApiModules, path: string): string {
  if (resolve(path) !== path || isSystemPath(path))
    throw invalid('badPath', `cannot import "${path}": give an absolute path that is not the system's`)
  return m.hostPath?.(path) || path
}

/** Returns the path as this process reaches it. @throws conflict if a running container can write to it */
export function unusedHostPath(m: ApiModules, path: string): string {
  const writer = m.engine.containers
    .list()
    .find(
      ({ state, mounts }) =>
        state.pid !== 0 &&
        mounts.some(({ type, source, rw }) => type === 'bind' && rw && !isSystemPath(source) && overlap(source, path)),
    )
  if (writer) throw conflict('containerRunning', `container ${writer.name} can still write to ${path}: stop it`)
  return localPath(m, path)
}

/** Streams a tar archive. It fails if the files change meanwhile. */
async function* archiveOf(path: string, fileName: string | null): AsyncGenerator<Uint8Array> {
  const { fingerprint } = await summarizeTree({ path, fileName })
  const tool = new LayerTool(defaultLayerTool())
  const packer = fileName ? tool.packTree(dirname(path), basename(path), fileName) : tool.packTree(path, '', '.')
  try {
    yield* packer.stdout
    await packer.done
  } finally {
    await packer.kill()
  }
  if ((await summarizeTree({ path, fileName })).fingerprint !== fingerprint)
    throw conflict('sourceChanged', `${path} changed while it was copied`)
}
