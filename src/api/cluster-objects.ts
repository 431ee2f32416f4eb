import type { FastifyInstance } from 'fastify'
import type { AnyObject, AnySpec, ListFilter, ObjectKind, UpdateRequest } from '#proto'
import { invalid } from '../common/index.js'
import type { Shape } from './body.js'
import type { ApiModules } from './contract.js'
import { bool, Filters, int, type Query } from './query.js'
import { warnUnknownFields } from './unknown-fields.js'

/** The filters of a list for the managers, which apply them. All have to match. */
export const toListFilters = (f: Filters): ListFilter[] =>
  f.entries().map(([key, values]) => ({ key, values: [...values] }))

/** The parameter `version` of an update. @throws invalid if it is missing */
export function versionOf(q: Query): { index: number } {
  const v = int(q, 'version', null)
  if (v === null)
    throw invalid('versionMissing', 'invalid version "": name the version of the object that you read, with ?version=')
  return { index: v }
}

/** Creates the managers' request for an update, with the version that the caller has read. */
export function update(
  kind: ObjectKind,
  id: string,
  q: Query,
  spec: AnySpec | null,
  more: Partial<UpdateRequest> = {},
): UpdateRequest {
  return {
    kind,
    id,
    version: versionOf(q),
    spec,
    rollback: false,
    toStable: false,
    registryAuthFrom: '',
    onlyRegistryAuth: false,
    rotateWorkerToken: false,
    rotateManagerToken: false,
    rotateUnlockKey: false,
    newData: false,
    toNumber: 0,
    cleanUp: null,
    ...more,
  }
}

/** The id of an object that the managers have made. */
export const idOf = (o: AnyObject | null): string =>
  (o?.cluster ?? o?.node ?? o?.service ?? o?.task ?? o?.network ?? o?.secret ?? o?.config ?? o?.volume)?.id ?? ''

/** How the kinds of objects differ. */
interface Resource {
  readonly path: string
  readonly kind: ObjectKind
  readonly filters: readonly string[]
  readonly json: (o: AnyObject) => object
  /** For a single object, if that has more fields than those of a list. */
  readonly inspectedJson?: (o: AnyObject) => object
  readonly shape: Shape
  readonly spec: (body: unknown) => AnySpec
  readonly create?: boolean
}

/** Registers the calls that list, inspect, create, update and remove objects of one kind. */
export function serveObjects(app: FastifyInstance, m: ApiModules, r: Resource): void {
  const control = () => m.cluster.control()
  const resolve = async (reference: string): Promise<AnyObject> =>
    (await control().get({ kind: r.kind, reference })).object!
  type P = { Params: { id: string } }

  app.get(`/${r.path}`, async (request) => {
    const filters = Filters.parse(request.query as Query, r.filters)
    const { objects } = await control().list({ kind: r.kind, filters: toListFilters(filters) })
    return objects.map(r.json)
  })
  app.get<P>(`/${r.path}/:id`, async (request) => (r.inspectedJson ?? r.json)(await resolve(request.params.id)))
  app.post<P>(`/${r.path}/:id/update`, async (request, reply) => {
    const found = await resolve(request.params.id)
    const spec = r.spec(request.body)
    warnUnknownFields(m, reply, request.body as object, r.shape)
    await control().update(update(r.kind, idOf(found), request.query as Query, spec), request.caller)
    return reply.code(200).send()
  })
  app.delete<P>(`/${r.path}/:id`, async (request, reply) => {
    const found = await resolve(request.params.id)
    await control().remove(
      { kind: r.kind, id: idOf(found), force: bool(request.query as Query, 'force') },
      request.caller,
    )
    return reply.code(r.create ? 204 : 200).send()
  })
  if (r.create) {
    app.post(`/${r.path}/create`, async (request, reply) => {
      const spec = r.spec(request.body)
      warnUnknownFields(m, reply, request.body as object, r.shape)
      const made = await control().create({ spec }, request.caller)
      reply.code(201)
      return { ID: idOf(made.object) }
    })
  }
}
