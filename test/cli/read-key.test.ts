import { execFileSync } from 'node:child_process'
import { resolve } from 'node:path'
import test from 'ava'

test('an unlock key is read alone, or from the output of swarm unlock-key', (t) => {
  const script = `import('${resolve('build/src/cli/stdin.js')}').then((m) => m.readKey()).then(console.log)`
  const introduction = 'To unlock a swarm manager, run the\r\ncommand and provide the following key:\r\n\r\n'
  for (const input of ['SWMKEY-1-a', `${introduction}    SWMKEY-1-a\r\n\r\nRemember to store it.\r\n`])
    t.is(String(execFileSync(process.execPath, ['-e', script], { input })), 'SWMKEY-1-a\n')
})
