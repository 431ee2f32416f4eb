// npm run soak -- lab-delay [KERNEL]: measures the delay of a lab's links on a Debian kernel, which has netem.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { requireProgram } from '../support/skip.js'
import { Machine } from './machine.js'

/** Copies programs of this machine with their libraries. Busybox has no `tc`, and too little of the others. */
function copyTools(dir: string, names: readonly string[]): void {
  mkdirSync(join(dir, 'lib'), { recursive: true })
  for (const name of names) {
    const program = requireProgram(name)
    const libraries = execFileSync('ldd', [program], { encoding: 'utf8' }).match(/(?<==> )\S+/g) ?? []
    for (const file of [program, ...libraries]) cpSync(file, join(dir, 'lib', basename(file)), { dereference: true })
    const script = `#!/bin/sh\nLD_LIBRARY_PATH=/run/vm/tools/lib exec /run/vm/tools/lib/${name} "$@"\n`
    writeFileSync(join(dir, name), script, { mode: 0o755 })
  }
}

const dir = mkdtempSync(join(tmpdir(), 'shoal-lab-delay-'))
try {
  const tools = join(dir, 'tools')
  copyTools(tools, ['ip', 'tc', 'nsenter', 'unshare'])
  const machine = await Machine.boot({ kernel: process.argv[2] ?? 'bookworm', root: 'build', files: [tools] })
  try {
    process.exitCode = await machine.script('lab-delay.sh', { print: (text) => process.stdout.write(text) })
  } finally {
    await machine.close()
  }
} finally {
  rmSync(dir, { recursive: true })
}
