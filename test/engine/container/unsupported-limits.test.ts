import test from 'ava'
import type { HostConfig } from '../../../src/engine/api-types.js'
import { dropUnsupportedLimits } from '../../../src/engine/container/unsupported-limits.js'
import type { CgroupSupport } from '../../../src/host-check/index.js'

const all: CgroupSupport = {
  version: 1,
  memory: true,
  swap: true,
  swappiness: true,
  oomKillDisable: true,
  cpuQuota: true,
  cpuShares: true,
  cpuset: true,
  pids: true,
  ioWeight: true,
  ioReadBps: true,
  ioWriteBps: true,
  ioReadIops: true,
  ioWriteIops: true,
}

test('limits that the host cannot set are left out, with a warning each', (t) => {
  const drop = (host: HostConfig, missing: Partial<CgroupSupport>) => {
    const copy = { ...host }
    return { warnings: dropUnsupportedLimits(copy, () => ({ ...all, ...missing })), host: copy }
  }
  const weight = drop({ BlkioWeight: 300, CpuShares: 5 }, { ioWeight: false })
  t.deepEqual(weight.warnings, [
    'Your kernel does not support Block I/O weight or the cgroup is not mounted. Weight discarded.',
  ])
  t.deepEqual(weight.host, { BlkioWeight: 0, CpuShares: 5 })
  const many = drop(
    {
      CpusetCpus: '0',
      CpusetMems: '0',
      PidsLimit: 9,
      OomKillDisable: true,
      BlkioDeviceReadBps: [{ Path: '/dev/x', Rate: 1 }],
    },
    { cpuset: false, pids: false, oomKillDisable: false, ioReadBps: false },
  )
  t.is(many.warnings.length, 4)
  t.deepEqual(many.host, {
    CpusetCpus: '',
    CpusetMems: '',
    PidsLimit: null,
    OomKillDisable: false,
    BlkioDeviceReadBps: [],
  })
  const swap = drop({ Memory: 1e8, MemorySwap: 2e8 }, { swap: false })
  t.regex(swap.warnings[0]!, /Memory limited without swap\.$/)
  t.like(swap.host, { Memory: 1e8, MemorySwap: 0 })
  t.deepEqual(drop({ Memory: 1e8, MemorySwap: 2e8, BlkioWeight: 300, MemorySwappiness: 0 }, {}).warnings, [])
})

test('nothing is looked at for a container without limits', (t) => {
  t.deepEqual(
    dropUnsupportedLimits({ MemorySwappiness: -1, Memory: 0, BlkioWeightDevice: [] }, () => t.fail() as never),
    [],
  )
})
