/** What a test can choose of a machine's hardware. */
export interface Hardware {
  readonly cpus?: number
  readonly memoryMb?: number
  /** qemu's CPU model for an x86-64 machine without KVM. */
  readonly emulatedCpu?: string
  /** Added to the kernel's command line. */
  readonly kernelParameters?: string
  /** All that passes its wire is kept in CAPTURE. Only under qemu. */
  readonly isCaptured?: boolean
  /** It has a virtio serial port that is connected to GUEST_AGENT. Only under qemu. */
  readonly hasGuestAgent?: boolean
  /**
   * Connects it to this tap device instead of a wire. `netns` is the path of the device's network namespace.
   * User-Mode Linux needs the device that `addVeth` makes instead.
   */
  readonly tap?: { readonly netns: string; readonly name: string }
  /** A directory of this machine that `mount -t hostfs` mounts. Only under User-Mode Linux. */
  readonly hostfs?: string
}

/** The files and the network that a machine is started with. */
export interface Parts {
  /** The folder of its kernel. */
  readonly kernel: string
  /** The images of its root file system, of /run/vm, and of the build that install.sh installs. */
  readonly disks: { readonly root: string; readonly files: string; readonly build: string | null }
  /** The socket `line` of its serial line, and the file `console` with its kernel's messages, are here. */
  readonly folder: string
  /** The path of its Wire or Bridge. */
  readonly wire: string
  /** Its number at that wire: the last byte of its hardware address. */
  readonly number: number
}

export const DEFAULT_MEMORY_MB = 2048

export const macAddress = (at: Parts): string => `52:54:00:90:00:0${at.number}`

/** The kernel parameters that qemu and User-Mode Linux have in common. */
export const commonParameters = (o: Hardware, at: Parts): string =>
  `quiet systemd.show_status=no net.ifnames=0 systemd.hostname=vm${at.number} ${o.kernelParameters ?? ''}`
