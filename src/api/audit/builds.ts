// Records each build of a BuildKit connection (docs/reference/audit.md).
import type { FastifyRequest } from 'fastify'
import { AuditEvent } from '#proto'
import type { BuildSummary } from '../../buildkit/index.js'
import { newObjectId, ShoalError } from '../../common/index.js'
import { type AuditedObject, logAuditEntry } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { BUILD_CANCELLED } from '../running-builds.js'
import { entryObjects } from './entry-objects.js'
import { auditLogOf, rethrowNotAudited } from './hook.js'

/** The user of a connection. */
export type BuildClient = Pick<FastifyRequest, 'caller' | 'scope'> & Pick<AuditEvent, 'user' | 'address'>

/** Returns the images of a build as the objects of its audit entry. */
export const builtObjects = ({ images, stack }: Pick<BuildSummary, 'images' | 'stack'>): AuditedObject[] =>
  (images.length > 0 ? images : ['']).map((name) => ({ name, stack }))

/** Runs a build, and records its stack, images and result. A user's build runs only after its entry is committed. */
export async function auditBuild<T>(
  m: ApiModules,
  { caller, scope, user, address }: BuildClient,
  summary: () => BuildSummary,
  build: () => Promise<T>,
): Promise<T> {
  const log = auditLogOf(m)
  const begun = { id: newObjectId(), timeMs: Math.floor(m.clock.now()), user, address, action: 'image build' }
  const nodeId = log ? m.cluster.state().nodeId : ''
  const entryWith = (result: string): AuditEvent => {
    const { images, stack } = summary()
    // The name of a refused build does not put its entry among those of another stack.
    const objects = builtObjects({ images, stack: scope && !scope.deploys(stack) ? '' : stack })
    return AuditEvent.create({ ...begun, nodeId, ...entryObjects(objects)[0], result })
  }
  if (caller) await log?.commit(entryWith('unknown')).catch(rethrowNotAudited)
  let result = 'ok'
  try {
    return await build()
  } catch (caught) {
    result = resultOf(ShoalError.from(caught))
    throw caught
  } finally {
    const entry = entryWith(result)
    logAuditEntry(m.logger, entry)
    if (caller || entry.stack !== '') log?.enqueue(entry)
  }
}

/** The errors that mean a lack of rights. A server's status 403 for `ADD` or `FROM` is none. */
const DENIALS = ['deployerBuild', 'otherStack', 'outsideStacks', 'quotaExcludesNode']

function resultOf({ kind, code }: ShoalError): string {
  if (kind === 'cancelled' || code === BUILD_CANCELLED || code === 'clientGone') return 'cancelled'
  return DENIALS.includes(code) ? 'denied' : 'failed'
}
