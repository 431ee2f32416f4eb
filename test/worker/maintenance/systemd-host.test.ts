import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { useProxies } from '../../../src/daemon/proxies.js'
import { SystemdHost } from '../../../src/worker/maintenance/index.js'

test("a job gets the proxy of daemon.json, and its password is not in the unit's properties", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-systemd-host-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const program = (name: string, text: string) =>
    writeFileSync(join(dir, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  program('systemd-run', `echo "$@" >${dir}/args; while [ "$1" != /bin/sh ]; do shift; done; env -i "PATH=$PATH" "$@"`)
  // The script's first command, whose failure ends it.
  program('dpkg-query', `printf %s "$https_proxy" >${dir}/seen; exit 1`)
  process.env.PATH = `${dir}:${process.env.PATH}`
  const [env, https] = [{}, "http://ops:hunter2$x'@127.0.0.1:3128"]
  useProxies({ http: '', https, none: '' }, env)
  const runDir = join(dir, 'run')
  const host = new SystemdHost({ top: '.', packageDir: join(dir, 'packages'), execRoot: dir, runDir, env })
  await host.startJob({ action: 'download', version: '0.3.1', rollbackVersion: '0.3.0' })
  t.is(readFileSync(join(dir, 'seen'), 'utf8'), https)
  t.notRegex(readFileSync(join(dir, 'args'), 'utf8'), /hunter2/)
  t.is(statSync(join(runDir, 'proxies')).mode & 0o777, 0o600)
})
