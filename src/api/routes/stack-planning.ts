// Answers what `shoal deploy` asks the managers in order to translate a project's mounts.

import type { FastifyInstance, FastifyRequest } from 'fastify'
import { ServiceSpec } from '#proto'
import { invalid, isKind, STACK_LABEL } from '../../common/index.js'
import { digestIn } from '../../common/rules/backup-images.js'
import { type ImageMigrationsJson, migrationRules } from '../../common/rules/migration-files.js'
import { checkConstraint, matchesConstraints, quotaConstraintsOf } from '../../manager/index.js'
import type { Image } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { list, type Query, text } from '../query.js'
import { clientGone } from '../streams.js'
import { withStackLogin } from './distribution.js'
import { imageUser, localImage } from './image-user.js'

type StackRoute = { Params: { name: string } }
type ImageDefaults = Pick<NonNullable<Image['config']['config']>, 'Volumes' | 'User' | 'ExposedPorts'>

const CACHED_IMAGES_MAX = 1024

export function registerStackPlanning(app: FastifyInstance, m: ApiModules): void {
  // Image defaults are cached by stack and pinned reference, since registries count each read of a manifest as a pull.
  const cached = new Map<string, ImageDefaults>()
  const defaultsOf = async (request: FastifyRequest<StackRoute>, reference: string): Promise<ImageDefaults> => {
    const key = `${request.params.name} ${reference}`
    const { Volumes, User, ExposedPorts } = cached.get(key) ?? (await imageConfig(m, request, reference)).config ?? {}
    if (cached.size >= CACHED_IMAGES_MAX) cached.clear()
    if (digestIn(reference)) cached.set(key, { Volumes, User, ExposedPorts })
    return { Volumes, User, ExposedPorts }
  }

  app.get<StackRoute>('/shoal/stacks/:name/image/volumes', async (request) => {
    const { Volumes, ExposedPorts } = await defaultsOf(request, imageReference(m, request))
    return { Volumes: Object.keys(Volumes ?? {}), ExposedPorts: Object.keys(ExposedPorts ?? {}) }
  })

  app.get<StackRoute>('/shoal/stacks/:name/image/user', async (request) => {
    const reference = imageReference(m, request)
    return imageUser(m, request, async () => (await defaultsOf(request, reference)).User ?? '')
  })

  app.get<StackRoute>('/shoal/stacks/:name/image/migrations', async (request): Promise<ImageMigrationsJson> => {
    const reference = imageReference(m, request)
    const patterns = list(request.query as Query, 'pattern')
    const selection = { key: JSON.stringify(patterns), includes: migrationRules(patterns).counts }
    const image = await localImage(m, request, reference)
    const { Entrypoint, Cmd } = image.config.config ?? {}
    const Files = Object.fromEntries(await m.engine.imageFiles(image, selection))
    return { Files, Command: [...(Entrypoint ?? []), ...(Cmd ?? [])] }
  })

  app.get<StackRoute>('/shoal/stacks/:name/nodes', async (request) => {
    const view = m.cluster.view()
    const given = list(request.query as Query, 'constraint')
    for (const constraint of given) checkConstraint(constraint)
    const spec = ServiceSpec.create({ annotations: { name: '', labels: { [STACK_LABEL]: request.params.name } } })
    const constraints = [...given, ...quotaConstraintsOf(view, spec)]
    const volume = text(request.query as Query, 'volume')
    const nodes = view
      .list('node')
      .filter((node) => matchesConstraints(constraints, node))
      .filter((node) => volume === '' || node.description?.volumes.some((copy) => copy.name === volume))
    const emulated = new Set(nodes.flatMap((node) => node.description?.emulatedArchitectures ?? []))
    return { NodeIDs: nodes.map((node) => node.id), EmulatedArchitectures: [...emulated] }
  })
}

/** Returns the image that a request names. The route table has checked it. @throws unless this is a manager */
function imageReference(m: ApiModules, request: FastifyRequest<StackRoute>): string {
  m.cluster.control() // throws the explanation if this node is no manager
  const reference = text(request.query as Query, 'reference')
  if (reference === '') throw invalid('noReference', 'name the image with ?reference=')
  return reference
}

/** Reads an image's configuration from this node, its registry, or another node. Only the last fetches layers. */
async function imageConfig(
  m: ApiModules,
  request: FastifyRequest<StackRoute>,
  reference: string,
): Promise<Image['config']> {
  const { images } = m.engine
  const local = await images.get(reference).catch((error: unknown) => {
    if (isKind(error, 'notFound')) return null
    throw error
  })
  if (local) return local.config
  const signal = clientGone(request)
  const { digest, isPublished } = await m.cluster.nodeProxy()!.queryImage(reference)
  if (digest === '' || isPublished) {
    try {
      const described = await withStackLogin(m, request, reference, (auth) =>
        images.describe(reference, { auth, signal }).catch(async (error: { code?: string }) => {
          if (error.code !== 'noPlatform') throw error
          // The image is for other nodes than this one.
          const { platforms } = await images.resolveRemote(reference, { auth, signal })
          return images.describe(reference, { auth, signal, platform: platforms[0] })
        }),
      )
      return described.config
    } catch (error) {
      if (digest === '') throw error
    }
  }
  const pinned = digestIn(reference) ? reference : `${reference}@${digest}`
  await m.cluster.fetchImage(pinned, { digest, onProgress: () => {}, signal })
  // A node that has the digest under another name fetches nothing, and does not get this one.
  return (await images.get((await images.identify(pinned))?.id ?? pinned)).config
}
