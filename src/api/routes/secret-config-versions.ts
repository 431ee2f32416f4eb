import type { FastifyInstance, FastifyRequest } from 'fastify'
import {
  type AnyObject,
  AnySpec,
  type Config,
  ConfigSpec,
  ObjectKind,
  type Secret,
  SecretSpec,
  type Service,
  UpdateState,
} from '#proto'
import type { PayloadUpdateFields, PayloadVersionFields, WithOtherFields } from '../../common/api/filtered-json.js'
import { object } from '../body.js'
import { idOf, update } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { timeJson } from '../convert/proto.js'
import { payload } from '../convert/swarm.js'
import { int, type Query } from '../query.js'

type P = { Params: { id: string } }

/** Shoal's own calls for secrets and configs whose data change under one name (docs/api.md). */
export function registerSecretConfigVersions(app: FastifyInstance, m: ApiModules): void {
  for (const kind of ['secret', 'config'] as const) {
    const wire = kind === 'secret' ? ObjectKind.KIND_SECRET : ObjectKind.KIND_CONFIG
    const present = async (reference: string): Promise<Secret | Config> =>
      payloadOf(kind, (await m.cluster.control().get({ kind: wire, reference })).object)
    const changed = async (
      request: FastifyRequest<P>,
      data: Uint8Array,
      rollback: boolean,
      toNumber: number,
    ): Promise<WithOtherFields<PayloadUpdateFields>> => {
      const p = await present(request.params.id)
      // The id alone does not show whether NAME.vN or NAME@N was asked for.
      const fields = { data, annotations: { name: request.params.id, labels: {} } }
      const spec = AnySpec.create(
        kind === 'secret' ? { secret: SecretSpec.create(fields) } : { config: ConfigSpec.create(fields) },
      )
      const q = { version: String(p.meta?.version?.index ?? 0) }
      const done = await m.cluster
        .control()
        .update(update(wire, p.id, q, spec, { newData: true, rollback, toNumber }), request.caller)
      const now = payloadOf(kind, done.object)
      const services = await users(m, kind, now.id)
      return {
        ID: idOf(done.object),
        Version: now.number || 1,
        Services: services.map(nameOf),
        PausedServices: services.filter(isPaused).map(nameOf),
        Warnings: done.warnings,
      }
    }

    app.get<P>(`/shoal/${kind}s/:id/versions`, async (request) => {
      const p = await present(request.params.id)
      const name = p.replaced || p.spec?.annotations?.name || ''
      const filters = [{ key: 'replaced', values: [name] }]
      const { objects } = await m.cluster.control().list({ kind: wire, filters })
      const all = objects.map((o) => payloadOf(kind, o)).sort((a, b) => (a.number || 1) - (b.number || 1))
      return Promise.all(
        all.map(
          async (v): Promise<WithOtherFields<PayloadVersionFields>> => ({
            ID: v.id,
            Version: v.number || 1,
            Name: v.spec?.annotations?.name ?? '',
            CreatedAt: timeJson(v.meta?.createdAt ?? null),
            Current: v.replaced === '',
            Deployed: v.isDeployed,
            Services: (await users(m, kind, v.id)).map(nameOf),
          }),
        ),
      )
    })
    app.post<P>(`/shoal/${kind}s/:id/update`, async (request) => {
      const data = payload(object<{ Data?: string }>(request.body, { Data: 'string' }, kind).Data, kind)
      return changed(request, data, false, 0)
    })
    app.post<P>(`/shoal/${kind}s/:id/rollback`, async (request) =>
      changed(request, new Uint8Array(), true, int(request.query as Query, 'to', 0) ?? 0),
    )
  }
}

const payloadOf = (kind: 'secret' | 'config', o: AnyObject | null): Secret | Config => o![kind]!

const nameOf = (service: Service): string => service.spec?.annotations?.name ?? service.id
const isPaused = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.UPDATE_PAUSED || updateStatus?.state === UpdateState.ROLLBACK_PAUSED

async function users(m: ApiModules, kind: 'secret' | 'config', id: string): Promise<Service[]> {
  const { objects } = await m.cluster.control().list({ kind: ObjectKind.KIND_SERVICE, filters: [] })
  return objects.flatMap(({ service }) => {
    const container = service?.spec?.task?.container
    const ids =
      kind === 'secret' ? container?.secrets.map((s) => s.secretId) : container?.configs.map((c) => c.configId)
    return ids?.includes(id) ? [service!] : []
  })
}
