import test from 'ava'
import { CopyState, Node, NodeState, NodeStatus, VolumeCopy } from '#proto'
import { retiredCopies } from '../../src/api/routes/volume-files.js'
import type { ClusterVolume } from '../../src/manager/index.js'

const on = (nodeId: string, copy: Partial<VolumeCopy>, state: NodeState = NodeState.NODE_READY) => ({
  node: Node.create({ id: nodeId, status: NodeStatus.create({ state }) }),
  copy: VolumeCopy.create({ state: CopyState.COPY_RETIRED, ...copy }),
})

test('the retired copies of a volume include those of groups that had it, once each and the newest first', (t) => {
  const group = { name: 'shop.group', id: '2000-b', members: ['db', 'files'] }
  const volumes = [
    [on('n1', { name: 'db', id: '1000-a' }), on('n2', { name: 'db', id: 'x', state: CopyState.COPY_ACTIVE })],
    [on('rejoined', group), on('lost', group, NodeState.NODE_DOWN)],
    [on('n1', { name: 'shop.group', id: '3000-c', members: ['files'] })],
  ].map((copies) => ({ copies }) as unknown as ClusterVolume)
  const found = (name: string) => retiredCopies(volumes, name).map(({ node, copy }) => `${copy.id} ${node.id}`)
  t.deepEqual(found('db'), ['2000-b rejoined', '1000-a n1'])
  t.deepEqual(found('shop.group'), ['3000-c n1', '2000-b rejoined'])
})

test("a standby that was retired after its home's copy is not the newest", (t) => {
  const retired = (id: string, generation: number) => on(id, { name: 'db', volumeId: 'v', id, generation })
  const homes = [retired('1000-first', 1), retired('2000-home', 2)]
  const formerCopies = homes.map((found) => ({ ...found, former: { writesUntil: {} } }))
  const volume = { copies: [...homes, retired('2050-standby', 2)], formerCopies } as unknown as ClusterVolume
  t.deepEqual(
    retiredCopies([volume], 'db').map(({ copy }) => copy.id),
    ['2000-home', '2050-standby', '1000-first'],
  )
})
