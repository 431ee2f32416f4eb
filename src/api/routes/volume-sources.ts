// The managers' routes with which `shoal deploy` fills volumes (docs/internals/project-data.md).

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { DEPLOYMENT_LIMITS } from '../../common/api/deployment.js'
import { conflict, invalid } from '../../common/index.js'
import type { SourceContents, SourceStatus, VersionParts } from '../../common/rules/volume-source.js'
import {
  checkCopyQuota,
  isRestricted,
  lacksWantedVersion,
  locateSource,
  quotaConstraintsOf,
  requireAdmin,
  stackOf,
} from '../../manager/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { serviceSpecFrom } from '../convert/service.js'
import type { ServiceSpecBody } from '../convert/service-json.js'
import { SERVICE_BODY } from '../convert/service-shape.js'
import { forwardToNode, getFromNode } from '../node-proxy/node-request.js'
import { bool, type Query } from '../query.js'
import { clientGone } from '../streams.js'
import { receiveUpload } from './node-volume-sources.js'

type P = { Params: { name: string; id: string } }
type PrepareBody = { readonly Services?: ServiceSpecBody[] | null; readonly NodeID?: string | null }

type CommitBody = Partial<VersionParts> & { readonly Replaces?: boolean }

const COMMIT_BODY = { Replaces: 'boolean', Parts: 'string[]', RemovedParts: 'string[]' } as const

const nodePath = (volume: string): string => `/shoal/node/volume-sources/${encodeURIComponent(volume)}`

/** Registers the routes that create a stack's groups, and those that are passed on to a volume's home. */
export function registerVolumeSources(app: FastifyInstance, m: ApiModules): void {
  const view = async () => (await m.cluster.features().volumes.read()).view

  app.post<P>('/shoal/stacks/:name/volumes', { bodyLimit: DEPLOYMENT_LIMITS.bytes }, async (request, reply) => {
    const { caller, params } = request
    const { stackPolicy, quotas, volumes } = m.cluster.features()
    const body = object<PrepareBody>(request.body, { Services: [SERVICE_BODY], NodeID: 'string' }, 'volumes')
    const services = (body.Services ?? []).filter(Boolean).map((service) => serviceSpecFrom(service, ''))
    if (services.length === 0 || services.some((spec) => stackOf(spec) !== params.name))
      throw invalid('badBody', `volumes.Services: give services with the label of stack ${params.name}`)
    if (body.NodeID) requireAdmin(caller, 'choose the home of a volume')
    const objects = services.map((spec) => ({ kind: 'service' as const, spec }))
    if (isRestricted(caller)) await stackPolicy.check({ stack: params.name, objects }, caller)
    await quotas.check(params.name, () => services, [])
    const quotaConstraints = quotaConstraintsOf(await view(), services[0]!)
    await volumes.prepareGroups({ services, quotaConstraints, nodeId: body.NodeID ?? '' })
    return reply.code(204).send()
  })

  app.get<P>('/shoal/volumes/:name/source', async (request): Promise<SourceStatus> => {
    const { name } = request.params
    const state = await view()
    const { node, volume } = locateSource(state, name)
    const path = `${nodePath(name)}?files=${bool(request.query as Query, 'files')}`
    return {
      Contents: node && (await getFromNode<SourceContents>(m, node.id, path, clientGone(request))),
      Hostname: node?.description?.hostname ?? '',
      WantedVersion: volume?.source && !lacksWantedVersion(state, volume) ? volume.source.version : '',
    }
  })

  const toHome = (call: string) => async (request: FastifyRequest<P>, reply: FastifyReply) => {
    const { name, id } = request.params
    const state = await view()
    const { node, volume } = locateSource(state, name)
    if (!node || !volume) throw conflict('volumeWithoutHome', `volume ${name} has no home yet`)
    // The commit decides. The upload's parameter only brings the refusal forward.
    const body = request.method === 'PUT' ? {} : object<CommitBody>(request.body, COMMIT_BODY, 'version')
    const hasParts = Boolean(body.Parts?.length || body.RemovedParts?.length)
    if (hasParts || body.Replaces || bool(request.query as Query, 'replaces'))
      checkCopyQuota(state, request.caller, name, 'replacement')
    // A tunnel to this node itself would only slow the upload down.
    if (request.method === 'PUT' && node.id === m.cluster.state().nodeId) return receiveUpload(m, request)
    const owner = new URLSearchParams({ volumeId: volume.id, generation: String(volume.generation) })
    const path = `${nodePath(name)}/${encodeURIComponent(id)}${call}?${owner}`
    return forwardToNode(m, request, reply, { nodeId: node.id, path })
  }
  app.put<P>('/shoal/volumes/:name/source/:id', toHome(''))
  app.post<P>('/shoal/volumes/:name/source/:id/commit', toHome('/commit'))
  app.post<P>('/shoal/volumes/:name/source/:id/import', toHome('/import'))
}
