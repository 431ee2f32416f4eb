// ICMP sockets on a host that allows them to no group, which is the kernel's default.
import { execFileSync } from 'node:child_process'
import { closeSync } from 'node:fs'
import test from 'ava'
import { loadNetNative } from '../../src/overlay/native.js'
import { labFor, whyNoLab } from './support/lab.js'

const reason = await whyNoLab()
if (reason) console.log(`skipped: ${reason}`)
const run = reason ? test.skip : test

run('concurrent ICMP sockets all open, and leave ping_group_range unchanged', async (t) => {
  const { netns } = (await labFor(t, 1)).hosts[0]!
  const native = loadNetNative()
  const open = () => native.netSocket(netns, { protocol: 'icmp', address: '0.0.0.0', port: 0 }).then(closeSync)
  for (let round = 0; round < 500; round++) await Promise.all(Array.from({ length: 16 }, open))
  t.is(execFileSync('nsenter', [`--net=${netns}`, 'cat', '/proc/sys/net/ipv4/ping_group_range']).toString(), '1\t0\n')
})
