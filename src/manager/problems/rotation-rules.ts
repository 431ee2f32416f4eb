import type { Node } from '#proto'
import { timeText } from '../../common/index.js'
import { EXPIRED_ROOT_REMEDY, nodesToRotate, rootExpiryMs } from '../ca/index.js'
import { clusterMs, isLostNode } from '../objects/index.js'
import type { Problem, ProblemRule } from './contract.js'
import { nodeNames } from './node-names.js'
import { nodeFailure } from './problem-key.js'

/** One manager asks 3,600 nodes to renew their certificates in this time. */
const ROTATION_MS = 120_000
const DAY_MS = 86_400_000
/** How long before a root's expiry it is a problem, and a critical one. Generated roots are valid for 20 years. */
const ROOT_WARNING_MS = 30 * DAY_MS
const ROOT_CRITICAL_MS = 7 * DAY_MS

export const rootExpiryProblems: ProblemRule = (view, nowMs) => {
  const ca = view.cluster()?.rootCa
  const expiryMs = Math.min(rootExpiryMs(ca?.cert), rootExpiryMs(ca?.rotation?.cert))
  if (expiryMs - nowMs > ROOT_WARNING_MS) return ca ? lockedOutProblems(view.list('node'), ca.cert, nowMs) : []
  const isExpired = expiryMs <= nowMs
  return [
    {
      kind: 'ca_expiring',
      subject: { type: 'swarm', name: '' },
      cause: isExpired
        ? `has a root CA that expired on ${timeText(expiryMs)}: nodes cannot open new connections to each other`
        : `has a root CA that expires on ${timeText(expiryMs)}: nodes will then refuse each other`,
      remedy: isExpired ? EXPIRED_ROOT_REMEDY : 'replace it: shoal swarm ca --rotate [--ca-cert FILE --ca-key FILE]',
      isCritical: expiryMs - nowMs <= ROOT_CRITICAL_MS,
    },
  ]
}

/** Nodes that cannot learn of the present root, since theirs has expired. */
function lockedOutProblems(all: readonly Node[], root: Uint8Array, nowMs: number): Problem[] {
  const present = Buffer.from(root)
  const nodes = all.filter(({ description }) => {
    const own = description?.trustRoot
    return own && !Buffer.from(own).includes(present) && rootExpiryMs(own) <= nowMs
  })
  if (nodes.length === 0) return []
  return [
    {
      kind: 'ca_expiring',
      subject: { type: 'swarm', name: '' },
      cause: `has a new root CA, but the expired one is still trusted by ${nodeNames(nodes)}`,
      remedy: `${EXPIRED_ROOT_REMEDY}: shoal swarm join-token prints the command`,
      isCritical: true,
    },
  ]
}

export const rotationProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const rotation = view.cluster()?.rootCa?.rotation
  if (!rotation || (rotation.startedAt && clusterNowMs - clusterMs(rotation.startedAt) < ROTATION_MS)) return []
  const nodes = nodesToRotate(view, rotation)
  if (nodes.length === 0) return []
  const down = nodes.filter(isLostNode)
  return [
    {
      kind: 'ca_rotation_stalled',
      subject: { type: 'swarm', name: '' },
      cause: `still trusts its old root CA: the rotation waits for ${nodeNames(nodes)}`,
      remedy:
        down.length > 0
          ? `start or unlock ${nodeNames(down)}; if a node is lost for good: shoal node rm --force NODE`
          : `see why the renewal fails in the log of shoald on ${nodeNames(nodes)}`,
      causedBy: down.flatMap(({ id }) => nodeFailure(id)),
    },
  ]
}
