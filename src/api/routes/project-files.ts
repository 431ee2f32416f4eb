// The routes that store and list a stack's project files (docs/internals/image-distribution.md).
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import type { FastifyInstance } from 'fastify'
import { invalid, unavailable } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import {
  CHECKSUM_HEADER,
  PROJECT_FILES_LABEL,
  type ProjectFilesJson,
  projectFilesRepository,
} from '../../common/rules/project-files.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import { retainedProjectFiles } from '../../manager/index.js'
import { limitArchive } from '../archive-limit.js'
import type { ApiModules } from '../contract.js'
import { copyImage } from '../copy-image.js'
import { managerDisks, otherManagers } from '../load-stack-images.js'
import { type Query, text } from '../query.js'
import { bodyOf, clientGone } from '../streams.js'

type StackRoute = { Params: { name: string } }

const NAME = /^[\w-]{1,63}$/
const CHECKSUM = /^[0-9a-f]{64}$/
const NO_SPACE_REMEDY = 'free some space there, for example with "shoal image prune --all"'

export function registerProjectFiles(app: FastifyInstance, m: ApiModules): void {
  app.get<StackRoute>('/shoal/stacks/:name/files', async (request) => {
    const references = retainedProjectFiles(m.cluster.view()).filter((r) => stackOfImage(r) === request.params.name)
    const signal = clientGone(request)
    const listed = text(request.query as Query, 'contents')
    const files = (await Promise.all(references.map((reference) => describe(m, reference, signal)))).flat()
    const withContents = async (json: ProjectFilesJson): Promise<ProjectFilesJson> =>
      json.Reference === listed ? { ...json, Contents: [...(await m.engine.images.topLayerFiles(listed))] } : json
    return { Files: await Promise.all(files.map(withContents)) }
  })

  app.post<StackRoute>('/shoal/stacks/:name/files', async (request, reply) => {
    const disks = await managerDisks(m)
    const stack = request.params.name
    const name = text(request.query as Query, 'source')
    const checksum = String(request.headers[CHECKSUM_HEADER] ?? '')
    for (const value of [stack, name])
      if (!NAME.test(value))
        throw invalid(
          'badParameter',
          `invalid stack or source ${JSON.stringify(value)}: use 1 to 63 letters, digits, - and _`,
        )
    if (!CHECKSUM.test(checksum)) throw invalid('badParameter', `${CHECKSUM_HEADER} must be 64 hexadecimal digits`)
    const tagged = `${projectFilesRepository(stack, name)}:${randomBytes(6).toString('hex')}`
    const archive = Readable.from(limitArchive(bodyOf(request), disks, NO_SPACE_REMEDY), { objectMode: false })
    const image = await m.engine.images.import(archive, {
      reference: tagged,
      // Viewers see the image's digest. With the salt, that says nothing about the contents.
      message: `${checksum} ${randomBytes(16).toString('hex')}`,
      changes: [`LABEL ${PROJECT_FILES_LABEL}=${stack}`],
    })
    const reference = `${tagged}@${image.manifest!.digest}`
    await copyToManagers(m, reference, clientGone(request))
    return reply.code(201).send({ Reference: reference, Checksum: checksum } satisfies ProjectFilesJson)
  })
}

/** Describes a version, which this manager fetches if necessary. One that is lost is left out, so it is sent again. */
async function describe(m: ApiModules, reference: string, signal: AbortSignal): Promise<ProjectFilesJson[]> {
  try {
    await m.cluster.fetchImage(reference, { digest: digestIn(reference), onProgress: () => {}, signal })
    const { config } = await m.engine.images.get(reference)
    // A deployer can put any digest behind a name of its own.
    if (config.config?.Labels?.[PROJECT_FILES_LABEL] !== stackOfImage(reference)) return []
    return [{ Reference: reference, Checksum: config.history?.[0]?.comment?.split(' ')[0] ?? '' }]
  } catch (error) {
    m.logger.warn('failed to get project files', { reference, error: String(error) })
    return []
  }
}

/** Copies an upload to the other managers. One copy is enough to acknowledge it: the rest fetch it by themselves. */
async function copyToManagers(m: ApiModules, reference: string, signal: AbortSignal): Promise<void> {
  const nodes = otherManagers(m)
  if (nodes.length === 0) return
  const statuses = new Map<string | undefined, string | undefined>()
  const failed = await copyImage(m.cluster.nodeProxy()!, {
    reference,
    digest: digestIn(reference),
    nodes,
    onProgress: ({ id, status }) => void statuses.set(id, status),
    signal,
  })
  if (failed.length < nodes.length) return
  const causes = failed.map((hostname) => `${hostname}: ${statuses.get(hostname)}`).join('; ')
  throw unavailable('notReplicated', `no second manager has stored the files (${causes})`)
}
