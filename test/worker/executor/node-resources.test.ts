import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test from 'ava'
import { machineResources, type NodeResources, nodeResources } from '../../../src/worker/executor/node-resources.js'

async function resourcesWith(files: Record<string, string>): Promise<NodeResources> {
  const path = mkdtempSync(join(tmpdir(), 'shoal-cgroups-'))
  for (const [file, text] of Object.entries(files)) {
    mkdirSync(dirname(join(path, file)), { recursive: true })
    writeFileSync(join(path, file), `${text}\n`)
  }
  return nodeResources('/host/containers', [{ path }]).finally(() => rmSync(path, { recursive: true }))
}

test('a node reports the lowest limits of its cgroup parent and the groups above it', async (t) => {
  const limited = { nanoCpus: 0.5e9, memoryBytes: 1000 }
  const v2 = { 'host/cpu.max': '50000 100000', 'host/memory.max': '2000', 'host/containers/memory.max': '1000' }
  t.deepEqual(await resourcesWith(v2), limited)
  const v1 = { 'host/cpu.cfs_quota_us': '25000', 'host/cpu.cfs_period_us': '50000', 'memory.limit_in_bytes': '1000' }
  t.deepEqual(await resourcesWith(v1), limited)
})

test("without limits a node reports the machine's resources", async (t) => {
  t.deepEqual(await resourcesWith({ 'host/cpu.max': 'max 100000', 'host/memory.max': 'max' }), machineResources())
  const v1 = { 'cpu.cfs_quota_us': '-1', 'cpu.cfs_period_us': '100000', 'memory.limit_in_bytes': '9223372036854771712' }
  t.deepEqual(await resourcesWith(v1), machineResources())
})
