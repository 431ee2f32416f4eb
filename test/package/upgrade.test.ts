// What the Debian package asks systemd to do. `npm run soak -- upgrade` tries the same with a real systemd.
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'

/** Runs postinst with programs that only record their arguments. Returns "ACTION UNIT" for each unit it acts on. */
function actionsOf(t: ExecutionContext, ...args: string[]): string[] {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-postinst-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const recorder = `#!/bin/sh\nverb=$1; shift; for unit; do echo "$verb $unit"; done >>${dir}/actions\n`
  for (const name of ['systemctl', 'deb-systemd-invoke']) writeFileSync(join(dir, name), recorder, { mode: 0o755 })
  for (const name of ['getent', 'deb-systemd-helper']) writeFileSync(join(dir, name), '#!/bin/sh\n', { mode: 0o755 })
  const script = readFileSync('packaging/debian/postinst', 'utf8')
    .replaceAll('/run/systemd/system', dir)
    .replaceAll('/run/shoal', dir)
  const { status, stderr } = spawnSync('/bin/sh', ['-c', script, 'postinst', ...args], { env: { PATH: dir } })
  t.is(status, 0, String(stderr))
  return readFileSync(join(dir, 'actions'), 'utf8').trim().split('\n')
}

test('a first installation starts the socket and the daemon', (t) => {
  t.deepEqual(actionsOf(t, 'configure'), ['start shoald.socket', 'start shoald.service'])
})

test('an upgrade restarts the daemon but not the socket, whose file containers have mounted', (t) => {
  t.deepEqual(actionsOf(t, 'configure', '0.1.0'), ['start shoald.socket', 'restart shoald.service'])
})

test("needrestart skips Shoal's units, and keeps its other exceptions", (t) => {
  const script = `my %nrconf = (override_rc => { qr(^dbus) => 0 });
${readFileSync('packaging/needrestart.conf', 'utf8')}
my $rules = $nrconf{override_rc};
for my $unit (@ARGV) { print "$unit " if grep { $unit =~ $_ && !$rules->{$_} } keys %$rules }`
  const units = ['shoald.service', 'shoal-upgrade.service', 'dbus.service', 'ssh.service']
  const { stdout, stderr } = spawnSync('perl', ['-Mstrict', '-e', script, ...units], { encoding: 'utf8' })
  t.deepEqual(stdout.trim().split(' '), units.slice(0, 3), stderr)
})
