import { type ChildProcess, spawn } from 'node:child_process'
import { accessSync, constants, readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { commonParameters, DEFAULT_MEMORY_MB, type Hardware, macAddress, type Parts } from './hardware.js'

/** In a machine's folder: what has passed its wire. */
export const CAPTURE = 'wire.pcap'
/** In a machine's folder: the socket of the QEMU guest agent's channel. */
export const GUEST_AGENT = 'guest-agent'

/** Starts a machine under qemu, on snapshots of its disks. */
export function qemu(o: Hardware, at: Parts): ChildProcess {
  if (o.hostfs) throw new Error('hostfs needs User-Mode Linux: name the kernel uml')
  const { root, files, build } = at.disks
  const disks = [root, `${at.kernel}/modules.img`, files, ...(build ? [build] : [])]
  const isArm64 = basename(at.kernel).includes('-arm64')
  // Without a reader qemu's end would be nobody's business after a SIGKILL of this process
  return spawn(
    'setpriv',
    [
      ...['--pdeathsig', 'KILL'],
      ...(o.tap ? ['nsenter', `--net=${o.tap.netns}`] : []),
      ...(isArm64 ? ARM64_MACHINE : amd64Machine(o)),
      ...['-smp', `${o.cpus ?? 2}`, '-m', `${o.memoryMb ?? DEFAULT_MEMORY_MB}`],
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
      `console=${isArm64 ? 'ttyAMA0' : 'ttyS0'} mitigations=off ${commonParameters(o, at)}`,
      ...disks.flatMap((file) => ['-drive', `if=virtio,file=${file},format=raw,snapshot=on,cache=unsafe`]),
      ...['-device', 'virtio-rng-pci', '-device', `virtio-net-pci,netdev=wire,mac=${macAddress(at)}`, '-netdev'],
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
