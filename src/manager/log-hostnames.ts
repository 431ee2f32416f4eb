import type { Logger } from '../common/log.js'
import type { ReadView } from './store/index.js'

type Nodes = Pick<ReadView, 'get' | 'list'>

/**
 * A logger that adds host names to a manager's log lines: `node` to those with a `nodeId` or `raftId`, `leaderNode` to
 * those with the Raft id of a `leader`.
 */
export function withHostnames(logger: Logger, view: () => Nodes): Logger {
  const named = (fields?: object): object | undefined => fields && { ...hostnames(fields, view), ...fields }
  return {
    debug: (message, fields) => logger.debug(message, named(fields)),
    info: (message, fields) => logger.info(message, named(fields)),
    warn: (message, fields) => logger.warn(message, named(fields)),
    error: (message, fields) => logger.error(message, named(fields)),
    child: (fields) => withHostnames(logger.child(fields), view),
  }
}

function hostnames(fields: { nodeId?: unknown; raftId?: unknown; leader?: unknown }, view: () => Nodes): object {
  const ofMember = (raftId: unknown): string | undefined =>
    typeof raftId === 'number' && raftId !== 0
      ? view()
          .list('node')
          .find((n) => n.managerStatus?.raftId === raftId)?.description?.hostname
      : undefined
  const node =
    typeof fields.nodeId === 'string'
      ? view().get('node', fields.nodeId)?.description?.hostname
      : ofMember(fields.raftId)
  const leaderNode = ofMember(fields.leader)
  return { ...(node && { node }), ...(leaderNode && { leaderNode }) }
}
