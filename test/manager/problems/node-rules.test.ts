import test from 'ava'
import { ManagerStatus, Node, NodeRole, NodeSpec, NodeState, NodeStatus } from '#proto'
import { nodeProblems } from '../../../src/manager/problems/node-rules.js'

test('a promoted node is a problem until it has joined the other managers', (t) => {
  const kinds = (desiredRole: NodeRole, fields: Partial<Node> = {}): string[] => {
    const status = NodeStatus.create({ state: NodeState.NODE_READY })
    const node = Node.create({ id: 'n', spec: NodeSpec.create({ desiredRole }), status, ...fields })
    return nodeProblems(node).map((p) => p.kind)
  }
  t.deepEqual(kinds(NodeRole.MANAGER), ['manager_not_joined'])
  t.deepEqual(kinds(NodeRole.MANAGER, { managerStatus: ManagerStatus.create() }), [])
  t.deepEqual(kinds(NodeRole.MANAGER, { status: NodeStatus.create({ state: NodeState.NODE_DOWN }) }), ['node_down'])
  t.deepEqual(kinds(NodeRole.WORKER), [])
})
