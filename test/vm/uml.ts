import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, openSync } from 'node:fs'
import { connect } from 'node:net'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { BRIDGE } from './bridge.js'
import { commonParameters, DEFAULT_MEMORY_MB, type Hardware, macAddress, type Parts } from './hardware.js'

/** The name of User-Mode Linux among the kernels. */
export const UML = 'uml'

/** The first process. It gives the devices the names that they have under qemu, so that roots and scripts work on both. */
const INIT = [
  'ln -s ubdc /dev/vdc',
  'ln -s ubdd /dev/vdd',
  'ln -s tty7 /dev/ttyS1',
  'ip link set vec0 name eth0',
  'exec /sbin/init',
].join('; ')

/**
 * The shell command that creates a device for a machine. It is one end of a veth pair, and the kernel has a raw socket on
 * the other, since a tap device crashes User-Mode Linux 7.3 with SMP.
 */
export const addVeth = (name: string): string =>
  `ip link add ${name} type veth peer ${peerOf(name)}; ip link set ${peerOf(name)} up arp off promisc on addrgenmode none`

const peerOf = (name: string): string => `${name}-nic`

/** Starts a machine as a process of User-Mode Linux, on copies of its disks. */
export async function uml(o: Hardware, at: Parts): Promise<ChildProcess> {
  if (o.isCaptured || o.hasGuestAgent) throw new Error('a capture and the guest agent need qemu: name a Debian kernel')
  const device = o.tap ?? (await addBridgePort(at))
  const root = join(at.folder, 'root.img')
  await promisify(execFile)('cp', ['--sparse=always', at.disks.root, root])
  // Without the parameter, a machine could mount all files of this one.
  const hostfs = o.hostfs ?? join(at.folder, 'hostfs')
  mkdirSync(hostfs, { recursive: true })
  const parameters = [
    ...[`uml_dir=${at.folder}`, 'umid=uml', 'seccomp=on', `hostfs=${hostfs}`],
    ...[`ncpus=${o.cpus ?? 1}`, `mem=${o.memoryMb ?? DEFAULT_MEMORY_MB}M`],
    ...[`ubda=${root}`, `ubdc=${at.disks.files}`, ...(at.disks.build ? [`ubdd=${at.disks.build}`] : [])],
    `vec0:transport=raw,ifname=${peerOf(device.name)},gro=1,mac=${macAddress(at)}`,
    ...['con=null', 'con0=null,fd:1', 'con7=fd:0,fd:3', 'console=tty0', 'root=/dev/ubda', 'rw'],
    // A fork of a process with an io_uring, such as Node.js, corrupts the kernel's memory.
    'sysctl.kernel.io_uring_disabled=2',
    commonParameters(o, at),
    `init=/bin/sh -- -c "${INIT}"`,
  ]
  const line = connect(join(at.folder, 'line'))
  await once(line, 'connect')
  const messages = openSync(join(at.folder, 'console'), 'a')
  const command = ['nsenter', `--net=${device.netns}`, resolve('test/vm/uml/run.sh'), ...parameters]
  const kernel = spawn('setpriv', ['--pdeathsig', 'KILL', ...command], {
    // The machine's memory is a deleted file in TMPDIR.
    env: { PATH: process.env.PATH, TMPDIR: '/dev/shm', UML_KERNEL: join(at.kernel, 'linux') },
    stdio: [line, messages, 'pipe', line],
  })
  line.destroy()
  closeSync(messages)
  return kernel
}

async function addBridgePort(at: Parts): Promise<{ netns: string; name: string }> {
  const name = `vm${at.number}`
  const script = `${addVeth(name)}; ip link set ${name} master ${BRIDGE} up`
  await promisify(execFile)('nsenter', [`--net=${at.wire}`, 'sh', '-ec', script])
  return { netns: at.wire, name }
}
