import type { FastifyInstance } from 'fastify'
import { RAFT_PATH, RAFT_TAIL_MAX, type RaftJson } from '../../common/api/raft.js'
import { invalid, ShoalError } from '../../common/index.js'
import { hostnameOf, lookUpPresentNode } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { raftLogJson, raftManagersJson, raftStatusJson } from '../convert/raft.js'
import { int, type Query, text } from '../query.js'

/** This manager's own view of Raft, and with `tail` that of the others and a log (docs/api.md). It needs no quorum. */
export function registerRaftStatus(app: FastifyInstance, m: ApiModules): void {
  app.get(RAFT_PATH, async (request): Promise<RaftJson> => {
    const node = text(request.query as Query, 'node')
    const tail = int(request.query as Query, 'tail', node === '' ? null : 0)
    if (tail !== null && (tail < 0 || tail > RAFT_TAIL_MAX))
      throw invalid('badParameter', `invalid tail ${tail}: use 0 to ${RAFT_TAIL_MAX}`)
    const inspector = m.cluster.raftInspector()
    const own = raftStatusJson(await inspector.own(0))
    if (tail === null) return own

    const view = m.cluster.view()
    const nameOf = (nodeId: string): string => {
      const found = view.get('node', nodeId)
      return found ? hostnameOf(found) : nodeId
    }
    const logOf = node === '' ? m.cluster.state().nodeId : lookUpPresentNode(view, node).id
    const managers = await inspector.all(logOf, tail)
    const log = managers.find(({ member }) => member.nodeId === logOf)?.result
    if (!log && node !== '') {
      const names = managers.map(({ member }) => nameOf(member.nodeId)).sort()
      throw invalid('notManager', `node ${node} is not a manager, and has no Raft log: use ${names.join(', ')}`)
    }
    return {
      ...own,
      Managers: raftManagersJson(managers, nameOf),
      ...(log && !(log instanceof ShoalError) && { Log: raftLogJson(logOf, log, nameOf) }),
    }
  })
}
