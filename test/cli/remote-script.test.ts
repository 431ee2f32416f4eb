import { execFileSync } from 'node:child_process'
import test from 'ava'
import { LoginOutputFilter } from '../../src/cli/login-output.js'
import { quoted, shellCommand } from '../../src/cli/node/ssh.js'
import { parseSshUrl } from '../../src/cli/ssh-address.js'
import { requireProgram } from '../support/skip.js'

for (const shell of ['sh', 'bash', 'tcsh'])
  test(`the login shell ${shell} passes a script on unchanged`, (t) => {
    const text = `it's !! "$HOME" \`id\` \\ \\\\ \\c \\0101 %s ü\n1\t*`
    const command = shellCommand(`printf %s ${quoted(text)} "$@"\ncat`)
    t.is(execFileSync(requireProgram(shell), ['-c', command], { input: 'input', encoding: 'utf8' }), `${text}input`)
  })

test("a login script's output is separated wherever the chunks end", (t) => {
  const bytes = Buffer.from('Grüße\nSTART\nü START\n')
  for (let end = 0; end <= bytes.length; end++) {
    const login = new LoginOutputFilter(/START\n/)
    const output = [bytes.subarray(0, end), bytes.subarray(end)].map((chunk) => login.filter(chunk))
    t.deepEqual([login.skipped, Buffer.concat(output).toString()], ['Grüße\n', 'ü START\n'])
  }
})

test('an ssh:// URL may have a user with a domain and an IPv6 address, but no option, password or list', (t) => {
  t.deepEqual(parseSshUrl('ssh://a@b.test@[fd00::1]:22/s'), {
    user: 'a@b.test',
    host: 'fd00::1',
    port: '22',
    socket: '/s',
  })
  for (const rest of ['', '-x', 'me:password@a', 'a/b c', 'me@a,me@b', 'a:0', 'a:65536'])
    t.is(parseSshUrl(`ssh://${rest}`), null, rest)
})
