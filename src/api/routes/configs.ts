import type { FastifyInstance } from 'fastify'
import { AnySpec, ObjectKind } from '#proto'
import { object } from '../body.js'
import { serveObjects } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { configJson, configSpecFrom, DATA_SPEC_BODY } from '../convert/swarm.js'

/** The calls about configs. */
export function registerConfigs(app: FastifyInstance, m: ApiModules): void {
  serveObjects(app, m, {
    path: 'configs',
    kind: ObjectKind.KIND_CONFIG,
    filters: ['id', 'label', 'name', 'retained'],
    json: (o) => configJson(o.config!),
    shape: DATA_SPEC_BODY,
    spec: (body) => AnySpec.create({ config: configSpecFrom(object(body, DATA_SPEC_BODY, 'config')) }),
    create: true,
  })
}
