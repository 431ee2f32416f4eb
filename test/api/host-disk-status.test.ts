import test from 'ava'
import { DiskStatus } from '#proto'
import type { ApiModules } from '../../src/api/contract.js'
import { hostReport } from '../../src/api/status-report.js'

test('a host without a cluster reports a disk that is nearly full', (t) => {
  const modules = {
    facts: { name: 'h1' },
    cluster: { state: () => ({ localNodeState: 'inactive' }) },
    engine: { volumes: { copies: {} }, containers: { list: () => [] } },
    diskStatus: () => DiskStatus.create({ path: '/data', usedPercent: 100, isNearlyFull: true, isFull: true }),
  } as unknown as ApiModules
  const { Problems } = hostReport(modules, () => 0)
  t.deepEqual(
    Problems.map((p) => `${p.Kind}: ${p.Cause}`),
    ['disk_nearly_full: the disk of /data has 100 % of its space in use'],
  )
})
