// npm run soak -- root-expiry: a supplied root CA expires in real time, and the swarm is recovered as the manual says.
import assert from 'node:assert/strict'
import type { ExecutionContext } from 'ava'
import { TestCertificates } from '../support/certificates.js'
import { type LabHost, lab, nodes, ok, running, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

/** The rotation has to be complete by then. */
const ROOT_LIFE_S = 45
const WAIT_S = 120

const teardowns: (() => void)[] = []
const certificates = new TestCertificates({ teardown: (fn: () => void) => void teardowns.push(fn) } as ExecutionContext)
const l = await lab('rootexp', '10.92.44', 3, 1)
try {
  const [m1, m2, m3, w1] = l.plan.hosts as [LabHost, LabHost, LabHost, LabHost]
  const nodeIds = async (): Promise<string[]> => (await nodes(m1)).map((n) => n.ID).sort()
  await swarm(l)
  await ok(m1, 'service', 'create', '-d', '--name', 'web', '--constraint', 'node.hostname==w1', await webImage(l, m1))
  await running(m1, 'web', 1, WAIT_S)
  const before = await nodeIds()

  const { certFile, keyFile } = certificates.issue({ days: [-1, ROOT_LIFE_S / 86_400] })
  assert.equal((await shoal(m1, 'swarm', 'ca', '--rotate', '--ca-cert', certFile, '--ca-key', keyFile)).status, 0)
  assert.equal(await ok(m1, 'node', 'ls', '--format', '{{.TLSStatus}}'), 'Ready\nReady\nReady\nReady')
  assert.match((await shoal(m1, 'status')).stdout, /root CA that expires on/)
  await until('the root has expired', WAIT_S, async () => /root CA .*expired/.test((await shoal(m1, 'status')).stdout))

  const { stdout, stderr } = await shoal(m1, 'swarm', 'recover', '--force')
  assert.match(stdout, /Its root CA had expired, and was replaced/, stderr)
  for (const host of [m2, m3, w1]) {
    const token = await ok(m1, 'swarm', 'join-token', '--quiet', host === w1 ? 'worker' : 'manager')
    await ok(host, 'swarm', 'join', '--token', token, m1.address)
  }
  await until('three managers find no problem', WAIT_S, async () => {
    const { stdout } = await shoal(m3, 'status')
    if (!/3 managers.*No problems found/s.test(stdout)) throw new Error(stdout)
    return true
  })
  assert.deepEqual(await nodeIds(), before)
  await running(m1, 'web', 1, WAIT_S)
  console.log('ok: the nodes have their IDs, and the service runs')
} finally {
  for (const teardown of teardowns) teardown()
  await l.down()
}
