import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { WireGuardConfigurator } from '../../../src/overlay/encryption/wireguard-tools.js'

test('a wg that may read only one directory gets its configuration there, and no file is left', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-wg-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const [runDir, fallbackDir, program] = [join(dir, 'run'), join(dir, 'wireguard'), join(dir, 'wg')]
  mkdirSync(runDir)
  const script = `#!/bin/sh
case $3 in ${fallbackDir}/*) ;; *) echo denied >>${dir}/calls; echo 'fopen: Keine Berechtigung' >&2; exit 1; esac
[ "$2" != bad ] || { echo 'No such device' >&2; exit 1; }
echo "$2 $(stat -c %a "$3") $(cat "$3")" >>${dir}/calls`
  writeFileSync(program, script, { mode: 0o755 })
  const configurator = new WireGuardConfigurator(runDir, { program, fallbackDir })
  await configurator.configure('wg0', 'one')
  await configurator.configure('wg1', 'two')
  await t.throwsAsync(configurator.configure('bad', ''), { code: 'tunnel', message: /No such device/ })
  t.is(readFileSync(join(dir, 'calls'), 'utf8'), 'denied\nwg0 600 one\nwg1 600 two\n')
  t.deepEqual([...readdirSync(runDir), ...readdirSync(fallbackDir)], [])
})
