import type { FastifyInstance } from 'fastify'
import { AnySpec, ObjectKind } from '#proto'
import { object } from '../body.js'
import { serveObjects } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { DATA_SPEC_BODY, secretJson, secretSpecFrom } from '../convert/swarm.js'

/** The calls about secrets. */
export function registerSecrets(app: FastifyInstance, m: ApiModules): void {
  serveObjects(app, m, {
    path: 'secrets',
    kind: ObjectKind.KIND_SECRET,
    filters: ['id', 'label', 'name', 'names', 'retained'],
    json: (o) => secretJson(o.secret!),
    shape: DATA_SPEC_BODY,
    spec: (body) => AnySpec.create({ secret: secretSpecFrom(object(body, DATA_SPEC_BODY, 'secret')) }),
    create: true,
  })
}
