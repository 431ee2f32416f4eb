// Steps in which a host's own programs change what Shoal has set up in the kernel, and the start of the daemon by systemd.
import assert from 'node:assert/strict'
import { systemClock } from '../../src/common/index.js'
import { RESET_CHAIN } from '../../src/overlay/balancer/reset-rules.js'
import { HOST_SECONDS } from './cloud-hosts.js'
import type { Machine } from './machine.js'
import type { ReadmeContext, Step } from './readme-context.js'
import { waitFor, waitForAllGateways, webProcesses, withoutInterruption } from './shop.js'

/** The daemon checks every 5 or 10 s. */
const RESTORE_SECONDS = 30

/**
 * Prints the host's routes, rules, links, addresses, sysctls and nftables rules. It leaves out what differs in a link that was
 * created again, the table of Debian's nftables.conf, and the chain that expires some minutes after a task's removal.
 */
const PRINT_STATE = `{
  ip -4 route show table all; ip -4 rule; ip -4 -brief address
  ip -oneline link | sed -E 's/^[0-9]+: ([^:@]+)[^ ]* (.*) state .*/\\1 \\2/'
  grep . /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv4/conf/*/route_localnet
  nft --stateless --terse list ruleset | sed -e '/^table inet filter/,/^}/d' -e '/chain ${RESET_CHAIN} {/,/}/d' -e '/^$/d'
} | sed 's/@if[0-9]* */ /' | sort`

/** Restarts systemd-networkd. It fails unless that has deleted the tunnels' blackhole route. */
const RESTART_NETWORKD = `ip monitor route >/tmp/routes & trap "kill $!" EXIT
sleep 1; systemctl restart systemd-networkd
timeout 30 sh -c 'until grep "^Deleted blackhole" /tmp/routes; do sleep 1; done'`

/** Debian's nftables.conf deletes all tables. */
const RELOAD_NFTABLES = `grep '^flush ruleset' /etc/nftables.conf && systemctl start nftables && systemctl reload nftables`

/** Applies the settings of a hardening guide. */
const APPLY_SYSCTLS = `printf 'net.ipv4.ip_forward=0\\nnet.ipv4.conf.*.route_localnet=0\\n' >/etc/sysctl.d/99-hardening.conf
sysctl --system | grep 'shoal_ingress.route_localnet = 0'`

/** Deletes the WireGuard tunnels, the link to the routing mesh and the bridges. */
const DELETE_LINKS = `for link in shoal_ingress $(for type in wireguard bridge; do ip -brief link show type $type; done | cut -d' ' -f1); do
  ip link delete $link || exit
done`

export function hostChangeSteps(context: ReadmeContext): Step[] {
  const change = (script: string) => () => checkRestored(context, script)
  return [
    { name: 'restart systemd-networkd', run: () => withoutInterruption(context, change(RESTART_NETWORKD)) },
    { name: 'reload nftables', run: change(RELOAD_NFTABLES) },
    { name: 'sysctl --system', run: change(APPLY_SYSCTLS) },
    { name: 'delete links', run: change(DELETE_LINKS) },
    { name: 'restart a daemon', run: () => withoutInterruption(context, () => checkStart(context)) },
  ]
}

/** Runs a script on all hosts. Each must return to its earlier state, and serve the application again without restarting it. */
async function checkRestored(context: ReadmeContext, script: string): Promise<void> {
  const processes = await webProcesses(context.machines)
  const check = async (machine: Machine): Promise<void> => {
    const state = (): Promise<string> => machine.ok(PRINT_STATE)
    const before = await state()
    for (const line of [/^blackhole /m, /^table inet shoal /m, /route_localnet:1$/m]) assert.match(before, line)
    await machine.ok(script)
    const changedMs = systemClock.monotonic()
    let after: string
    do after = await machine.ok('sleep 2').then(state)
    while (after !== before && systemClock.monotonic() - changedMs < RESTORE_SECONDS * 1000)
    assert.deepEqual(after.split('\n'), before.split('\n'))
  }
  const results = await Promise.allSettled(context.machines.map(check))
  for (const result of results) if (result.status === 'rejected') throw result.reason
  await waitForAllGateways(context)
  assert.deepEqual(await webProcesses(context.machines), processes)
}

/** Restarts the daemon of a host without the application. It must be ready before it reports the host check's findings. */
async function checkStart({ machines }: ReadmeContext): Promise<void> {
  const machine = machines[(await webProcesses(machines)).lastIndexOf('')]!
  assert.equal(await machine.ok('systemctl show --value --property ExecStartPre shoald | cat'), '')
  await machine.ok('systemctl restart shoald', HOST_SECONDS)
  const log = (): Promise<string> =>
    machine.ok(
      'journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID shoald) | cat',
    )
  await waitFor("the host check's findings in the journal", 120, async () => /host check/.test(await log()))
  const lines = (await log()).split('\n').filter((line) => /Shoal is ready|host check/.test(line))
  console.log(lines.join('\n'))
  assert.match(lines[0]!, /Shoal is ready/)
}
