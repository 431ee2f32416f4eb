// How the files of `shoal swarm upgrade --package` reach the nodes. test/package/upgrade-script.test.ts installs them.

import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { digestOf } from '../../src/common/digest.js'
import { requireProgram } from '../support/skip.js'
import { until } from '../support/until.js'
import { call, type LabHost, lab, ok, swarm } from './support.js'
import { shoal } from './updates.js'

/** Builds a package that is larger than the buffers of a connection, and returns its path. */
function buildPackage(dir: string, name: string): string {
  const tree = join(dir, name)
  mkdirSync(join(tree, 'DEBIAN'), { recursive: true })
  writeFileSync(join(tree, 'content'), randomBytes(8_000_000))
  writeFileSync(
    join(tree, 'DEBIAN/control'),
    `Package: ${name}\nVersion: 0.11.0~rc.1\nArchitecture: ${process.arch === 'x64' ? 'amd64' : process.arch}\nMaintainer: Test <root@localhost>\nDescription: test\n`,
  )
  execFileSync('dpkg-deb', ['-Znone', '--build', tree])
  return `${tree}.deb`
}

const uploadsOf = (host: LabHost): string => join(host.dataRoot, 'maintenance/uploads')

test.serial('only a complete package of Shoal is stored and copied, and the audit log has its digest', async (t) => {
  t.timeout(300_000)
  requireProgram('dpkg-deb')
  const dir = mkdtempSync(join(tmpdir(), 'shoal-packages-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const l = await lab('ipkg', '10.93.161', 1, 1)
  t.teardown(() => l.down())
  await swarm(l)
  const [m1, w1] = l.plan.hosts as [LabHost, LabHost]
  const file = buildPackage(dir, 'shoal')
  const content = readFileSync(file)
  const digest = digestOf(content)
  const upgrade = async (status: number, args: readonly string[], expected: RegExp, host = m1): Promise<void> => {
    const result = await shoal(host, 'swarm', 'upgrade', '--package', ...args)
    t.regex(result.stdout + result.stderr, expected)
    t.is(result.status, status)
  }

  writeFileSync(join(dir, 'truncated.deb'), content.subarray(0, 4_000_000))
  await upgrade(1, [join(dir, 'truncated.deb')], /truncated or damaged .*: copy or build it again/)
  await upgrade(1, [buildPackage(dir, 'other')], /the package other .*: give shoal_VERSION_ARCHITECTURE\.deb/)
  await upgrade(1, [join(dir, 'shoal/content')], /not a Debian package/)
  await upgrade(1, [join(dir, 'missing.deb')], /no such file/)
  await upgrade(1, [file, file], /put --package before each file/)
  await upgrade(1, [file], /^Error.*not a swarm manager/, w1)
  t.deepEqual(readdirSync(uploadsOf(m1)), [])

  const headers = { 'content-type': 'application/octet-stream', 'content-length': content.length }
  const put = () => request({ socketPath: m1.socket, method: 'PUT', path: `/shoal/node/packages/${digest}`, headers })
  const interrupted = put().on('error', () => {})
  interrupted.write(content.subarray(0, 1000))
  await until('the upload has begun', () => readdirSync(uploadsOf(m1)).length === 1)
  interrupted.destroy()
  await until('the partial file is removed', () => readdirSync(uploadsOf(m1)).length === 0)
  const [response] = await once(put().end(Buffer.from(content).fill(0, 100_000, 100_100)), 'response')
  t.regex(await text(response), /does not have the digest/)

  await upgrade(0, [file, '--dry-run'], /^Uploading .*-> 0\.11\.0-rc\.1 .*Would upgrade 2 nodes/s)
  await upgrade(1, [file, '0.10.9'], /has version 0\.11\.0-rc\.1, not 0\.10\.9/)

  // A lab's nodes are upgraded by hand, so the command copies nothing to them.
  const nodeId = (await ok(w1, 'info', '--format', '{{.Swarm.NodeID}}')).trim()
  const copy = () => call(m1.socket, 'POST', `/shoal/swarm/packages/${digest}/copy?node=${nodeId}`)
  mkdirSync(uploadsOf(w1), { recursive: true })
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', uploadsOf(w1)])
  await t.throwsAsync(copy(), { message: /failed to copy the package to node \S*w1: the disk is full/ })
  execFileSync('umount', [uploadsOf(w1)])
  const copied = join(uploadsOf(w1), `${digest.slice('sha256:'.length)}.deb`)
  writeFileSync(copied, 'damaged')
  await copy()
  t.is(digestOf(readFileSync(copied)), digest)
  const { ino } = statSync(copied)
  await copy()
  t.is(statSync(copied).ino, ino)

  await upgrade(0, [file, '--detach'], /^NODE .*The upgrade is in progress/s)
  const entries = [
    `package upload ${digest}  ok`,
    `package copy ${digest} --node ${nodeId} ok`,
    `--package ${digest} ok`,
  ]
  await until('the requests are audited', async () => {
    const { stdout } = await shoal(m1, 'audit', '--format', '{{.Action}} {{.Object}} {{.Details}} {{.Result}}')
    return entries.every((entry) => stdout.includes(entry))
  })
})
