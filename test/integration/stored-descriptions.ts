import { type NodeDescription, RaftEntryData } from '#proto'
import { nullLogger } from '../../src/common/log.js'
import { DurableLog, nodeDisk } from '../../src/raft/log/index.js'
import type { LabHost } from './support.js'

/** Returns each description of a manager's own node in its Raft log, the oldest first. Its daemon must not run. */
export async function storedDescriptions(host: LabHost, nodeId: string): Promise<NodeDescription[]> {
  const dir = `${host.dataRoot}/swarm/raft`
  const log = await DurableLog.open({ dir, nodeId, kek: null, disk: nodeDisk(), logger: nullLogger, init: null })
  try {
    const entries = log.entries(log.firstIndex(), log.lastIndex() + 1, Number.POSITIVE_INFINITY)
    if (!Array.isArray(entries)) throw new Error(`failed to read the Raft log in ${dir}: ${JSON.stringify(entries)}`)
    return entries
      .flatMap(({ type, data }) => (type === 'normal' ? RaftEntryData.decode(data).proposals : []))
      .flatMap(({ actions }) => actions)
      .flatMap(({ node }) => (node?.id === nodeId && node.description) || [])
  } finally {
    await log.close()
  }
}
