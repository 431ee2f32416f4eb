import type { FastifyInstance } from 'fastify'
import { CleanUp, NodeState, ObjectKind } from '#proto'
import { ShoalError, unavailable } from '../../common/index.js'
import { warnOfForeignAddress } from '../address-warning.js'
import { object, type ShapeOf } from '../body.js'
import { update } from '../cluster-objects.js'
import type { ApiModules } from '../contract.js'
import { list, type Query, text } from '../query.js'
import { clientGone } from '../streams.js'
import { warnInHeader } from '../unknown-fields.js'

type P = { Params: { id: string } }

interface CleanUpBody {
  All?: boolean
  Volumes?: boolean
  /** Filters as for `system prune`, as NAME=VALUE. */
  Filters?: string[] | null
}
const CLEAN_UP: ShapeOf<CleanUpBody> = { All: 'boolean', Volumes: 'boolean', Filters: 'string[]' }

const POLL_INTERVAL_MS = 200
/** How long a node has to start and finish the clean-up, in ms. One that was off meanwhile does nothing later. */
const PRUNE_TIMEOUT_MS = 600_000

/** How long a node has to get a session with a manager that it was given, in ms. */
const SESSION_TIMEOUT_MS = 5000

/** Returns whether this node got a session in time. */
async function awaitSession({ cluster, clock }: ApiModules): Promise<boolean> {
  const deadlineMs = clock.monotonic() + SESSION_TIMEOUT_MS
  while (cluster.state().isDisconnected && clock.monotonic() < deadlineMs) await clock.sleep(POLL_INTERVAL_MS)
  return !cluster.state().isDisconnected
}

/** Shoal's own calls for nodes (docs/api.md). */
export function registerNodeOperations(app: FastifyInstance, m: ApiModules): void {
  app.post('/shoal/node/address', async (request, reply) => {
    const q = request.query as Query
    const managers = list(q, 'manager')
    await m.cluster.move({
      listenAddress: text(q, 'listenAddr'),
      advertiseAddress: text(q, 'advertiseAddr'),
      dataPathAddress: text(q, 'dataPathAddr'),
      managers,
    })
    // The addresses are kept all the same, since a manager may get one of them later.
    if (managers.length > 0 && !(await awaitSession(m)))
      warnInHeader(
        reply,
        `no manager has accepted this node at ${managers.join(', ')}: it keeps trying, and is down until then. Check the address; the log of shoald has the error`,
      )
    else await warnOfForeignAddress(m, reply)
    return reply.code(204).send()
  })

  app.post<P>('/shoal/nodes/:id/prune', async (request) => {
    const b = object<CleanUpBody>(request.body, CLEAN_UP, 'clean-up')
    const control = m.cluster.control()
    const get = async () =>
      (await control.get({ kind: ObjectKind.KIND_NODE, reference: request.params.id })).object!.node!
    const node = await get()
    const name = node.description?.hostname || node.id
    if (node.status?.state !== NodeState.NODE_READY)
      throw unavailable('nodeNotReady', `node ${name} is not ready: nothing is removed there`)
    const untilMs = m.clock.now() + PRUNE_TIMEOUT_MS
    const cleanUp = CleanUp.create({
      id: `${untilMs}`,
      until: { seconds: Math.floor(untilMs / 1000), nanos: 0, clockOffsetMs: 0 },
      all: b.All ?? false,
      volumes: b.Volumes ?? false,
      filters: b.Filters ?? [],
    })
    const q = { version: String(node.meta?.version?.index ?? 0) }
    await control.update(update(ObjectKind.KIND_NODE, node.id, q, null, { cleanUp }))
    const gone = clientGone(request)
    const deadlineMs = m.clock.monotonic() + PRUNE_TIMEOUT_MS
    while (m.clock.monotonic() < deadlineMs) {
      const done = (await get()).description?.cleaned
      if (done?.id === cleanUp.id) {
        if (done.error !== '') throw new ShoalError('internal', 'cleanUpFailed', `node ${name}: ${done.error}`)
        return { SpaceReclaimed: done.reclaimedBytes }
      }
      await m.clock.sleep(POLL_INTERVAL_MS, gone)
    }
    throw unavailable(
      'cleanUpTimeout',
      `node ${name} did not finish pruning within ${PRUNE_TIMEOUT_MS / 60_000} minutes`,
    )
  })
}
