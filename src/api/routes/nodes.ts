import type { FastifyInstance } from 'fastify'
import { AnySpec, ObjectKind } from '#proto'
import { object } from '../body.js'
import { serveObjects } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { inspectedNodeJson } from '../convert/node-certificate.js'
import { NODE_SPEC_BODY, nodeJson, nodeSpecFrom } from '../convert/swarm.js'

/** The calls about the cluster's nodes. */
export function registerNodes(app: FastifyInstance, m: ApiModules): void {
  serveObjects(app, m, {
    path: 'nodes',
    kind: ObjectKind.KIND_NODE,
    filters: ['availability', 'id', 'label', 'membership', 'name', 'node.label', 'role', 'status'],
    json: (o) => nodeJson(o.node!),
    inspectedJson: (o) => inspectedNodeJson(o.node!),
    shape: NODE_SPEC_BODY,
    spec: (body) => AnySpec.create({ node: nodeSpecFrom(object(body, NODE_SPEC_BODY, 'node')) }),
  })
}
