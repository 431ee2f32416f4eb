// A daemon with unusable paths reports that in one line with the remedy, and containers keep running.
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { SHOALD } from '../../src/lab/index.js'
import { type Lab, type LabHost, lab, ok, webImage } from './support.js'

const top = dirname(dirname(SHOALD))
const run = (command: string, ...args: string[]): string => execFileSync(command, args, { encoding: 'utf8' })

/** A daemon in namespaces of its own, where `prepare` may mount; it must end by itself. */
function refusal(t: ExecutionContext, dir: string, prepare: string, shoald = SHOALD): string {
  const flags = `--data-root ${dir}/data --exec-root ${dir}/run --pidfile ${dir}/pid --host unix://${dir}/sock --config-file ${dir}/daemon.json --cgroup-parent /unusable-paths-${process.pid}`
  writeFileSync(join(dir, 'daemon.json'), '{}')
  const script = `set -e; cd ${dir}; ${prepare}; exec ${shoald} ${flags}`
  const r = spawnSync('unshare', ['-mn', 'sh', '-c', script], { encoding: 'utf8', timeout: 60_000 })
  t.is(r.status, 1, r.stderr)
  const lines = r.stderr.split('\n').filter((line) => line !== '' && !line.startsWith('time='))
  t.is(lines.length, 1, r.stderr)
  return lines[0]!
}

function scratch(t: ExecutionContext): string {
  const dir = mkdtempSync(join(tmpdir(), 'unusable-paths-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

test.serial('a data root that cannot be written or carry overlays is one line with cause and remedy', (t) => {
  t.timeout(240_000)
  const cases = [
    ['mkdir data; mount -t tmpfs -o ro tmpfs data', /its file system is read-only; remount it read-write/],
    ['echo >data', /data is not a directory; move it away/],
    ['ln -s nowhere/at/all data', /data (is not a directory|cannot be resolved)/],
    [
      'mkdir data up; mount -t tmpfs tmpfs up; mkdir up/l up/u up/w; mount -t overlay -o lowerdir=up/l,upperdir=up/u,workdir=up/w overlay data',
      /its file system \(overlay\) does not support overlayfs: .*; put it on ext4, xfs or btrfs/,
    ],
  ] as const
  for (const [prepare, said] of cases) {
    const dir = scratch(t)
    const line = refusal(t, dir, prepare)
    t.true(line.startsWith(`failed to start daemon: cannot use data root ${dir}/data: `), line)
    t.regex(line, said)
    t.regex(line, /, or choose another with --data-root$/)
  }
})

test.serial(
  'an installation with parts of two versions, or without some, is one line; its hidden file may be missing',
  (t) => {
    t.timeout(240_000)
    const dir = scratch(t)
    const copy = join(dir, 'shoal')
    for (const part of [
      'bin',
      'build/src',
      'build/proto',
      'build/native/shoal.node',
      'build/native/shoal-layer',
      'package.json',
    ])
      cpSync(join(top, part), join(copy, part), { recursive: true })
    symlinkSync(join(top, 'node_modules'), join(copy, 'node_modules'))
    const shoald = join(copy, 'bin/shoald')
    // Without build/.built.
    t.regex(run(shoald, '--version'), /^Shoal version \d/)

    const manifest = join(copy, 'package.json')
    const { version, ...rest } = JSON.parse(readFileSync(manifest, 'utf8'))
    writeFileSync(manifest, JSON.stringify({ ...rest, version: '9.9.9' }))
    const remedy = /; reinstall Shoal \(in a source tree: npm run setup\)$/
    const mixed = refusal(t, dir, 'true', shoald)
    t.true(
      mixed.includes(
        `package.json is version 9.9.9, build/src is version ${version}, build/native/shoal.node is version ${version}`,
      ),
      mixed,
    )
    t.regex(mixed, remedy)
    writeFileSync(manifest, JSON.stringify({ ...rest, version }))
    for (const part of ['build/native/shoal.node', 'build/src/daemon/instance-lock.js']) {
      rmSync(join(copy, part))
      const line = refusal(t, dir, 'true', shoald)
      t.true(line.includes(part.replace('build/', '')), line)
      t.regex(line, remedy)
    }
  },
)

test.serial('containers run on while their daemon is refused, and it finds them when the cause is gone', async (t) => {
  t.timeout(240_000)
  const l: Lab = await lab('ibad', '10.92.43', 1, 0)
  try {
    const h = l.plan.hosts[0] as LabHost
    await ok(h, 'run', '-d', '--name', 'stays', await webImage(l, h), 'sleep', '1000')
    const pid = await ok(h, 'inspect', '-f', '{{.State.Pid}}', 'stays')
    await l.killDaemon(h)
    run('mount', '--bind', h.dataRoot, h.dataRoot)
    run('mount', '-o', 'remount,bind,ro', h.dataRoot)
    await t.throwsAsync(l.startDaemon(h), { message: /its file system is read-only/ })
    run('umount', h.dataRoot)
    const format = join(h.dataRoot, 'format')
    const before = readFileSync(format)
    writeFileSync(format, '{"format":7,"writtenBy":"7.0.0"}')
    await t.throwsAsync(l.startDaemon(h), {
      message: /has format 7, .* use the version of Shoal that wrote it \(7\.0\.0\)/,
    })
    writeFileSync(format, before)
    await l.startDaemon(h)
    t.is(await ok(h, 'inspect', '-f', '{{.State.Pid}}', 'stays'), pid)
  } finally {
    await l.down()
  }
})
