// The options that ssh gets. integration/dial.test.ts has the connections to a real sshd.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import test from 'ava'
import { dialerFor } from '../../src/cli/dial.js'

/** An ssh with OpenSSH's default settings, which fails with its arguments as the message. */
const SSH = `#!/bin/sh
case " $* " in *" -G "*) printf 'controlmaster false\\nserveraliveinterval 0\\n'; exit ;; esac
echo "$*" >&2
exit 255`

test('only a context of swarm create gets a control master and keepalives', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-dial-ssh-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  writeFileSync(join(dir, 'ssh'), SSH, { mode: 0o755 })
  process.env.PATH = `${dir}:${process.env.PATH}`
  const target = { host: 'ssh://user@127.0.0.1:1', tls: null }

  const { message } = await t.throwsAsync(text(dialerFor(target)!.dial()), { message: /dial-stdio$/ })
  t.notRegex(message, /Control|ServerAlive/)
  await t.throwsAsync(text(dialerFor({ ...target, swarmId: 'swarm' })!.dial()), {
    message: /ControlMaster=yes.*ServerAliveInterval=5/,
  })
})
