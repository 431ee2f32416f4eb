import { type CgroupSupport, cgroupSupport } from '../cgroups.js'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface CgroupFacts {
  /** Whether control groups are mounted, in either version. */
  readonly isMounted: boolean
  readonly support: CgroupSupport
  /** Whether systemd delegates the control groups below the containers' unit; null without systemd or that unit. */
  readonly isDelegated: boolean | null
}

/** The daemon creates this unit (native/runtime/delegate.c). shoald.service has no containers, and needs no delegation. */
const UNIT = 'shoal-containers.service'

export async function readCgroups(reader: HostReader): Promise<CgroupFacts> {
  const unit = (await reader.run('systemctl', 'show', UNIT, '--property=LoadState,Delegate')) ?? ''
  return {
    isMounted: / - cgroup2? /.test(reader.text('/proc/self/mountinfo') ?? ''),
    support: cgroupSupport(reader),
    isDelegated: unit.includes('LoadState=loaded') ? unit.includes('Delegate=yes') : null,
  }
}

export function checkCgroups({ isMounted, support, isDelegated }: CgroupFacts): Finding[] {
  const { ok, warning, fault } = findings('cgroups')
  if (!isMounted)
    return [
      fault('no control groups are mounted; mount them (mount -t cgroup2 cgroup2 /sys/fs/cgroup), or start systemd'),
    ]
  const all: Finding[] = []
  if (!support.memory)
    all.push(
      warning(
        'the memory controller is off: --memory has no effect; add cgroup_enable=memory to the kernel command line (cmdline.txt on a Raspberry Pi) and restart the host',
      ),
    )
  else if (!support.swap)
    all.push(
      warning(
        'swap is not accounted: --memory-swap has no effect; add swapaccount=1 to the kernel command line and restart the host',
      ),
    )
  const off = [
    ...(support.cpuQuota ? [] : ['cpu (--cpus, --cpu-shares)']),
    ...(support.pids ? [] : ['pids (--pids-limit)']),
    ...(support.cpuset ? [] : ['cpuset (--cpuset-cpus)']),
  ]
  if (off.length > 0)
    all.push(
      warning(
        support.version === 2
          ? `controllers are missing: ${off.join(', ')}; see what the kernel command line turns off (cgroup_disable=) and which hierarchy of version 1 holds them (/proc/cgroups)`
          : `controllers are not mounted: ${off.join(', ')}; mount their hierarchies below /sys/fs/cgroup`,
      ),
    )
  if (isDelegated === false)
    all.push(
      warning(
        `the unit ${UNIT} does not have Delegate=yes: systemd may undo containers' limits; remove the override that systemctl cat ${UNIT} shows`,
      ),
    )
  return all.length > 0 ? all : [ok(`version ${support.version}, with every controller`)]
}
