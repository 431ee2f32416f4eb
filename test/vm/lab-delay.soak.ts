// npm run soak -- lab-delay [KERNEL]: measures the delay of a lab's links on a Debian kernel, which has netem.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Machine } from './machine.js'
import { copyTools } from './tools.js'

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
