// The commands and routes of upgrades and reboots. A lab's daemon is no systemd unit, so it is never upgraded or rebooted.
import test from 'ava'
import { lab, ok, swarm } from './support.js'
import { shoal } from './updates.js'

test.serial('a node without systemd is skipped by a reboot, and an upgrade waits for it', async (t) => {
  t.timeout(300_000)
  const l = await lab('imnt', '10.93.160', 1, 0)
  t.teardown(() => l.down())
  const m1 = l.plan.hosts[0]!
  await swarm(l)
  const run = async (status: number, command: string, expected: RegExp): Promise<void> => {
    const result = await shoal(m1, 'swarm', ...command.split(' '))
    t.regex(result.stdout + result.stderr, expected, command)
    t.is(result.status, status, command)
  }
  await Promise.all([
    run(1, 'upgrade', /give one of VERSION, --package, --rollback, --finalize and --cancel/),
    run(1, 'upgrade --rollback --no-rollback', /--no-rollback needs a VERSION/),
    run(1, 'upgrade latest', /invalid version "latest": use MAJOR.MINOR.PATCH/),
    run(1, 'upgrade --dry-run 0.0.1', /cannot begin:\n- 0\.0\.1 is older than the version of /),
    run(1, 'upgrade --finalize', /there is no upgrade to finalize/),
    run(1, 'reboot --dry-run', /would reboot 0 nodes, and skip /),
    run(1, 'reboot nobody', /node nobody not found/),
    run(
      0,
      'upgrade --dry-run 0.11.0',
      /-> 0\.11\.0 \(manual\) .*systemd.*: install 0\.11\.0 on it by hand\nWould upgrade 1 node\.(?! The packages)/,
    ),
    run(1, 'update --reboot-schedule weekly', /schedule "weekly": give minute, hour/),
  ])
  await run(1, 'reboot', /skip .*systemd.*: drain it and reboot it by hand\n.*rebooted 0 nodes, and skipped /)

  await run(0, 'update --reboot-schedule @weekly', /Swarm updated/)
  await ok(m1, 'swarm', 'update', '--task-history-limit', '4')
  await run(0, 'upgrade --detach 0.11.0', /The upgrade is in progress/)
  await run(
    0,
    'maintenance',
    /^shoal swarm upgrade 0\.11\.0: running\n.*\n.* manual .*can be rolled back.*Next scheduled reboot/s,
  )
  await run(0, 'upgrade --cancel', /^The upgrade is cancelled/)
  await run(1, 'upgrade --rollback', /there is no upgrade to roll back/)
})
