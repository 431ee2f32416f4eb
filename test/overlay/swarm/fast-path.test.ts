import test from 'ava'
import { nullLogger } from '../../../src/common/index.js'
import type { FastPathRequest, LinkState } from '../../../src/overlay/native.js'
import { FastPath, whyNoFastPath } from '../../../src/overlay/swarm/fast-path.js'

const SUBNETS = [{ vxlan: 'vxlan0', bridge: 'br0', bridgeMac: '02:53:0a:00:01:01' }]
const LINKS = [
  { name: 'br0', kind: 'bridge', master: '' },
  { name: 'vxlan0', kind: 'vxlan', master: 'br0' },
  { name: 'veth1', kind: 'veth', master: 'br0' },
] as LinkState[]
const DETACH = { op: 'detach', links: ['vxlan0', 'veth1'] }
const ADD = { op: 'add', vxlan: 'vxlan0', mac: '02:53:0a:00:01:03', port: 'veth2' } as const

const nativeError = (code: string, message: string): Error =>
  Object.assign(new Error(message), { code, syscall: 'bpf' })

function fake(disabledBecause: string | null) {
  const kernel = { requests: [] as FastPathRequest[], refusal: null as Error | null, isGone: false }
  const warnings: unknown[] = []
  const fastPath = new FastPath({
    disabledBecause,
    log: { ...nullLogger, warn: (_message, fields) => void warnings.push(fields) },
    native: {
      async netLinks() {
        if (kernel.isGone) throw nativeError('ENOENT', 'no such namespace')
        return LINKS
      },
      netNeighbours: async () =>
        ['02:53:0a:00:01:02', '33:33:00:00:00:01'].map((mac) => ({ dev: 'veth1', address: '', mac })),
      async netFastPath(_netns, request) {
        if (kernel.refusal && request.op !== 'detach') throw kernel.refusal
        kernel.requests.push(request)
      },
    },
  })
  return { fastPath, kernel, warnings }
}

test('the fast path requires the setting, and a kernel that counts its bytes', (t) => {
  for (const release of ['6.7.0', '6.12.38+deb13-amd64', '6.8-rc1', '7.0.1', '10.1.0'])
    t.is(whyNoFastPath(true, release), null, release)
  for (const release of ['5.10.0-30-amd64', '5.15.0-1', '6.1.0-37-amd64', '6.6.87.2-microsoft-standard-WSL2', ''])
    t.is(whyNoFastPath(true, release), 'requires Linux 6.7 or later', release)
  t.is(whyNoFastPath(false, '6.12.0'), 'overlay-fast-path=false')
})

test('on an old kernel, programs of an earlier daemon are detached and none are attached', async (t) => {
  const { fastPath, kernel } = fake(whyNoFastPath(true, '6.1.0'))
  await fastPath.reconcile('ns', SUBNETS)
  await fastPath.apply('ns', ADD)
  t.deepEqual(kernel.requests, [DETACH])
  t.is(fastPath.status, 'disabled (requires Linux 6.7 or later)')
})

test("a rejected program is logged with the verifier's log, and the network uses its bridge until it is set up again", async (t) => {
  const { fastPath, kernel, warnings } = fake(null)
  const error = 'rejected by the verifier\n0: (bf) r6 = r1\nunknown func'
  kernel.refusal = nativeError('EINVAL', error)
  await fastPath.reconcile('ns', SUBNETS)
  kernel.refusal = null
  await fastPath.apply('ns', ADD)
  t.deepEqual(kernel.requests.splice(0), [DETACH])
  t.deepEqual(warnings, [{ netns: 'ns', error }])
  t.is(fastPath.status, 'failed on 1 network (rejected by the verifier)')

  await fastPath.reconcile('ns', SUBNETS)
  t.like(kernel.requests, [{ op: 'attach', macs: ['02:53:0a:00:01:02'], ports: ['veth1'] }])
  t.is(fastPath.status, 'enabled')
})

test('a namespace that is gone is no failure', async (t) => {
  const { fastPath, kernel, warnings } = fake(null)
  kernel.refusal = nativeError('ENOENT', 'no such namespace')
  kernel.isGone = true
  await fastPath.apply('ns', { op: 'remove', vxlan: 'vxlan0', mac: ADD.mac })
  t.deepEqual(warnings, [])
  t.is(fastPath.status, 'enabled')
})
