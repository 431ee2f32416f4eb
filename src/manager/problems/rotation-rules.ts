import { nodesToRotate } from '../ca/index.js'
import { clusterMs, isLostNode } from '../objects/index.js'
import type { ProblemRule } from './contract.js'
import { nodeNames } from './node-names.js'
import { nodeFailure } from './problem-key.js'

/** One manager asks 3,600 nodes to renew their certificates in this time. */
const ROTATION_MS = 120_000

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
