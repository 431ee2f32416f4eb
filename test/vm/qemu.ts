import { type ChildProcess, spawn } from 'node:child_process'
import { accessSync, constants, readFileSync } from 'node:fs'
import { basename } from 'node:path'

/** In a machine's folder: what has passed its wire. */
export const CAPTURE = 'wire.pcap'
/** In a machine's folder: the socket of the QEMU guest agent's channel. */
export const GUEST_AGENT = 'guest-agent'

export interface Hardware {
  readonly cpus?: number
  readonly memoryMb?: number
  /** qemu's CPU model for an x86-64 machine without KVM. */
  readonly emulatedCpu?: string
  /** Added to the kernel's command line. */
  readonly kernelParameters?: string
  /** All that passes its wire is kept in CAPTURE. */
  readonly isCaptured?: boolean
  /** It has a virtio serial port that is connected to GUEST_AGENT. */
  readonly hasGuestAgent?: boolean
  /** Connects it to this tap device instead of a Wire. `netns` is the path of the device's network namespace. */
  readonly tap?: { readonly netns: string; readonly name: string }
}

interface Parts {
  /** The folder of a kernel and its initrd. */
  readonly kernel: string
  readonly disks: readonly string[]
  /** Its serial line, its kernel's messages and CAPTURE are here. */
  readonly folder: string
  /** The socket of a Wire. */
  readonly wire: string
  /** Its number at that wire: the last byte of its hardware address. */
  readonly number: number
}

export function qemu(o: Hardware, at: Parts): ChildProcess {
  const isArm64 = basename(at.kernel).includes('-arm64')
  // Without a reader qemu's end would be nobody's business after a SIGKILL of this process
  return spawn(
    'setpriv',
    [
      ...['--pdeathsig', 'KILL'],
      ...(o.tap ? ['nsenter', `--net=${o.tap.netns}`] : []),
      ...(isArm64 ? ARM64_MACHINE : amd64Machine(o)),
      ...['-smp', `${o.cpus ?? 2}`, '-m', `${o.memoryMb ?? 2048}`],
      ...[
        '-nodefaults',
        '-display',
        'none',
        '-kernel',
        `${at.kernel}/vmlinuz`,
        '-initrd',
        `${at.kernel}/initrd`,
        '-append',
      ],
      `console=${isArm64 ? 'ttyAMA0' : 'ttyS0'} quiet systemd.show_status=no net.ifnames=0 mitigations=off systemd.hostname=vm${at.number} ${o.kernelParameters ?? ''}`,
      ...at.disks.flatMap((file) => ['-drive', `if=virtio,file=${file},format=raw,snapshot=on,cache=unsafe`]),
      ...[
        '-device',
        'virtio-rng-pci',
        '-device',
        `virtio-net-pci,netdev=wire,mac=52:54:00:90:00:0${at.number}`,
        '-netdev',
      ],
      o.tap
        ? `tap,id=wire,ifname=${o.tap.name},script=no,downscript=no`
        : `stream,id=wire,server=off,addr.type=unix,addr.path=${at.wire}`,
      ...(o.hasGuestAgent ? guestAgentChannel(at.folder) : []),
      ...(o.isCaptured ? ['-object', `filter-dump,id=seen,netdev=wire,file=${at.folder}/${CAPTURE}`] : []),
      ...['-serial', `file:${at.folder}/console`, '-chardev', `socket,id=line,path=${at.folder}/line`],
      // The ARM64 board has one serial port of its own. The second port of this card is ttyS1.
      ...(isArm64 ? ['-device', 'pci-serial-2x,chardev2=line'] : ['-serial', 'chardev:line']),
    ],
    { stdio: ['ignore', 'ignore', 'pipe'] },
  )
}

/** The CPU of Ampere Altra and Graviton 2. It supports 16 KiB pages, and has no pointer authentication, which is slow to emulate. */
const ARM64_MACHINE = ['qemu-system-aarch64', '-machine', 'virt', '-accel', 'tcg', '-cpu', 'neoverse-n1']

const amd64Machine = (o: Hardware): string[] => [
  ...['qemu-system-x86_64', '-machine', 'q35,sata=off,smbus=off'],
  ...(canAccelerate()
    ? ['-accel', 'kvm', '-cpu', 'host']
    : ['-accel', 'tcg,thread=multi', '-cpu', o.emulatedCpu ?? 'max,la57=off,svm=off']),
]

const guestAgentChannel = (folder: string): string[] => [
  ...['-chardev', `socket,id=agent,path=${folder}/${GUEST_AGENT},server=on,wait=off`],
  ...['-device', 'virtio-serial-pci', '-device', 'virtserialport,chardev=agent,name=org.qemu.guest_agent.0'],
]

/** A kernel can have /dev/kvm without the processor's own virtualisation; stock kernels do not boot there. */
function canAccelerate(): boolean {
  if (!/^flags\s*:.*\b(vmx|svm)\b/m.test(readFileSync('/proc/cpuinfo', 'utf8'))) return false
  try {
    accessSync('/dev/kvm', constants.R_OK | constants.W_OK)
    return true
  } catch {
    return false
  }
}
