// Containers by the native programs alone, as kernel-check.sh makes them on real machines with older kernels: here on this kernel, and with
// the answers of older ones, so that what takes over then is tested everywhere.
import { copyFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { bin, exec, makeDir, removeDir } from './helpers.js'
import { run } from './runtime-helpers.js'

const addon = `
const { native } = await import(process.argv[1])
const log = (await import('node:fs')).openSync(process.argv[2], 'w')
const { pid } = native().spawnShim({ path: process.argv[3], args: ['sh', '-c', 'chmod 755 /proc/$$/exe'], cwd: '/', logFd: log })
await native().pidfdWait(pid, 0)`

const script = fileURLToPath(new URL('../../../test/native/kernel-check.sh', import.meta.url))

for (const [kernel, through] of [
  ['this kernel', []],
  ['a kernel whose overlayfs takes layers at once only', [bin('old-kernel'), 'single']],
  ['a kernel whose overlayfs has no options of its own', [bin('old-kernel'), 'overlay']],
  ['Linux 5.10', [bin('old-kernel'), 'calls,overlay']],
] as const)
  run(`containers run on ${kernel}: many layers, mounts, further processes, user namespaces`, async (t) => {
    const [program, ...args] = [...through, 'sh', script, bin('')]
    const r = await exec(program!, args, { deadlineMs: 300_000 })
    t.is(r.code, 0, `${r.stdout}${r.stderr}`)
    t.deepEqual(
      r.stdout.split('\n').filter((line) => line.startsWith('FAILED')),
      [],
    )
    t.true(r.stdout.split('\n').filter((line) => line.startsWith('ok: ')).length >= 19, r.stdout)
  })

for (const [kernel, through] of [
  ['this kernel', []],
  ['Linux 5.10', [bin('old-kernel'), 'calls']],
] as const)
  run(`on ${kernel} a program that the addon starts cannot be written by way of its process`, async (t) => {
    const dir = makeDir('read-only')
    t.teardown(() => removeDir(dir))
    const [program, log] = [join(dir, 'busybox'), join(dir, 'log')]
    copyFileSync('/bin/busybox', program)
    const runtime = new URL('../../src/runtime/index.js', import.meta.url).href
    const [file, ...args] = [...through, process.execPath, '--input-type=module', '-e', addon, runtime, log, program]
    const r = await exec(file!, args)
    t.is(r.code, 0, r.stderr)
    t.regex(readFileSync(log, 'utf8'), /Read-only file system/)
  })
