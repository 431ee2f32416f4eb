import { spawnSync } from 'node:child_process'
import test from 'ava'

test('Ctrl-C prints the message, and ends the command with that signal', (t) => {
  const module = new URL('../../src/cli/migrate/interrupt.js', import.meta.url)
  const script = `const { withInterruptMessage } = await import('${module}')
    await withInterruptMessage({ err: (text) => process.stderr.write(text) }, 'Services may be down.', () => {
      process.kill(process.pid, 'SIGINT')
      return new Promise((resolve) => setTimeout(resolve, 60_000))
    })`
  const { signal, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', script], { encoding: 'utf8' })
  t.deepEqual([signal, stderr], ['SIGINT', '\nServices may be down.\n'])
})
