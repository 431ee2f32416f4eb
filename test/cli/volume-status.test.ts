import test from 'ava'
import { statusOf } from '../../src/cli/volume/cluster.js'
import type { ClusterVolumeJson } from '../../src/common/api/cluster-volume.js'

test('after a failover, the old home is told apart from a node with another volume of that name', (t) => {
  const copy = (name: string, Generation: number) => ({ NodeID: name, Hostname: name, State: 'active', Generation })
  const volume = {
    Status: 'ready',
    Home: { NodeID: 'm1', Hostname: 'm1' },
    Copies: [copy('m1', 2), copy('m2', 1), copy('m3', 0)],
    LastFailover: { From: 'm2', To: 'm1' },
  }
  t.is(statusOf(volume as unknown as ClusterVolumeJson), 'ready; same name on m3; former home m2')
})
