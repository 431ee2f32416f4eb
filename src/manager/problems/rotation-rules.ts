import type { Node } from '#proto'
import { timeText } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { nodesToRotate, rootExpiryMs } from '../ca/index.js'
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

const RECOVER = step`run \`shoal swarm recover\` once, on one manager, which replaces the root CA`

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
      ...(isExpired
        ? remedy(RECOVER, 'then join each other node again with a new token')
        : remedy(step`replace it: shoal swarm ca --rotate`, 'for a root of your own, add --ca-cert and --ca-key')),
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
      ...remedy(step`join each of them again with a new token: \`shoal swarm join-token worker\` prints the command`),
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
      ...(down.length > 0
        ? remedy(`start or unlock ${nodeNames(down)}`, step`if a node is lost for good: shoal node rm --force NODE`)
        : remedy(`see why the renewal fails in the log of shoald on ${nodeNames(nodes)}`)),
      causedBy: down.flatMap(({ id }) => nodeFailure(id)),
    },
  ]
}
