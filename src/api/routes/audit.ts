import type { FastifyInstance } from 'fastify'
import { rfc3339 } from '../../common/index.js'
import { requireAdmin } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { parseTimestamp, type Query, text } from '../query.js'

/** The audit entries in the store (docs/api.md). */
export function registerAuditLog(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/audit', async (request) => {
    requireAdmin(request.caller, 'read the audit log')
    const q = request.query as Query
    const since = text(q, 'since')
    const sinceMs = since === '' ? 0 : parseTimestamp(since, m.clock.now(), 'since')
    const entries = await m.cluster.features().audit.list({ user: text(q, 'user'), stack: text(q, 'stack'), sinceMs })
    return entries.map((e) => ({
      ID: e.id,
      Time: rfc3339(e.timeMs),
      User: e.user,
      Address: e.address,
      NodeID: e.nodeId,
      Action: e.action,
      Object: e.object,
      Stack: e.stack,
      Details: e.details,
      Result: e.result,
      Status: e.status,
    }))
  })
}
