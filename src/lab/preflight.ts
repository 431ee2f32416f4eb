// What is checked before a lab, or a change of it, starts anything.
import { closeSync, existsSync, readFileSync, statSync } from 'node:fs'
import { cpus } from 'node:os'
import { conflict, invalid } from '../common/errors.js'
import { overlaps, parseCidr } from '../common/ip.js'
import { binarySize } from '../common/size.js'
import type { RouteState } from '../overlay/native.js'
import { checkControllers } from './host-cgroup.js'
import { checkDiskSupport } from './host-disk.js'
import { isOwnPath, OWN_DIRS } from './host-mounts.js'
import { uplinkName } from './internet.js'
import { native } from './native.js'
import type { HostSpec, LabPlan } from './plan.js'
import { isPublished, listenOnMachine } from './publish.js'

/** The memory of an idle daemon. */
const HOST_BYTES = 100 * 2 ** 20
/** The memory of a simulated worker, with its share of a process and of the managers. */
const SIMULATED_BYTES = 2 ** 20
export const DEFAULT_SUBNET = '10.88.0'
/** Tried in this order if the user names none. */
const SUBNETS = [...Array.from({ length: 10 }, (_, i) => `10.88.${i}`), '172.31.88', '192.168.88']
/** Shorter prefixes are default routes, or a VPN's replacement for them. */
const ROUTE_PREFIX_MIN = 8

/** The route of the machine that overlaps a lab's subnet; pure. */
export function overlappingRoute(subnet: string, routes: readonly RouteState[]): RouteState | undefined {
  const own = parseCidr(`${subnet}.0/24`)!
  return routes.find((route) => {
    const to = parseCidr(route.to)
    return to !== null && to.prefix >= ROUTE_PREFIX_MIN && overlaps(own, to)
  })
}

/** The first usual subnet that the machine does not route. */
export async function freeSubnet(): Promise<string> {
  const routes = await native().netRoutes(null)
  return SUBNETS.find((subnet) => !overlappingRoute(subnet, routes)) ?? DEFAULT_SUBNET
}

/** @throws conflict if the machine routes the lab's subnet elsewhere */
export async function checkSubnet(plan: LabPlan): Promise<void> {
  if (plan.ipv6Only) return
  const routes = (await native().netRoutes(null)).filter((route) => route.dev !== uplinkName(plan))
  const route = overlappingRoute(plan.subnet, routes)
  if (route)
    throw conflict(
      'subnetRouted',
      `subnet ${plan.subnet}.0/24 overlaps this machine's route to ${route.to} on ${route.dev}: choose another with --subnet`,
    )
}

/** Compares hosts that are to start with the machine's free memory and CPUs; pure. @throws conflict */
export function checkCapacity(hosts: readonly HostSpec[], machine: { availableBytes: number; cpus: number }): void {
  const needed = hosts.reduce((sum, h) => sum + (h.memoryBytes ?? HOST_BYTES), 0)
  if (needed > machine.availableBytes)
    throw conflict(
      'notEnoughMemory',
      `not enough memory: the hosts need ${binarySize(needed)} (each its limit, or ${binarySize(HOST_BYTES)}), and ${binarySize(machine.availableBytes)} is available; use fewer hosts or lower limits`,
    )
  const large = hosts.find((h) => (h.cpus ?? 0) > machine.cpus)
  if (large)
    throw conflict(
      'notEnoughCpus',
      `host ${large.name} asks for ${large.cpus} CPUs, and this machine has ${machine.cpus}: use at most that`,
    )
}

/** Checks that the machine has room for the hosts that are to start, and for the plan's ports and directories. */
export async function checkMachine(
  plan: LabPlan,
  starting: readonly HostSpec[],
  { before, warn }: { readonly before?: LabPlan; readonly warn: (text: string) => void },
): Promise<void> {
  const availableKb = Number(/^MemAvailable: +(\d+)/m.exec(readFileSync('/proc/meminfo', 'utf8'))?.[1])
  checkCapacity(starting, { availableBytes: availableKb * 1024, cpus: cpus().length })
  const simulated = (plan.simulated ?? 0) - (before?.simulated ?? 0)
  if (simulated * SIMULATED_BYTES > availableKb * 1024)
    throw conflict(
      'notEnoughMemory',
      `not enough memory: ${simulated} simulated workers need ${binarySize(simulated * SIMULATED_BYTES)}, and ${binarySize(availableKb * 1024)} is available; use fewer`,
    )
  if (plan.ipv6Only && !existsSync('/proc/sys/net/ipv6'))
    throw conflict('noIpv6', 'this kernel has no IPv6: boot it without ipv6.disable=1, or leave out "ipv6-only"')
  if (plan.diskBytes) checkDiskSupport()
  for (const host of starting) checkControllers(host)
  const own = (before?.publish ?? []).filter((p) => isPublished(plan, p))
  for (const port of plan.publish ?? [])
    if (!own.some((p) => p.port === port.port)) closeSync(await listenOnMachine(port))
  for (const { source, target } of plan.shared ?? []) {
    const onMachine = source ?? (isOwnPath(target) ? null : target)
    if (onMachine !== null && !statSync(onMachine, { throwIfNoEntry: false })?.isDirectory())
      throw invalid(
        'badShared',
        `shared directory ${onMachine} is not on this machine: create it, or use a path below ${OWN_DIRS.join(', ')}`,
      )
  }
  // All network namespaces share one neighbour table. Its setting is only visible in the machine's first one.
  const limit = `net.${plan.ipv6Only ? 'ipv6' : 'ipv4'}.neigh.default.gc_thresh3`
  const file = `/proc/sys/${limit.replaceAll('.', '/')}`
  const entries = plan.hosts.length * (plan.hosts.length + 1)
  if (starting.length > 0 && existsSync(file) && entries > Number(readFileSync(file, 'utf8')))
    warn(
      `${plan.hosts.length} hosts can overflow the kernel's neighbour table; raise it with: sysctl -w ${limit}=${4 * entries}`,
    )
}
