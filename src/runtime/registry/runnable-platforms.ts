import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ImagePlatform } from '../contract.js'
import { hostPlatform } from './media-types.js'

const BINFMT = '/proc/sys/fs/binfmt_misc'

/**
 * Architectures by the field e_machine of an ELF header, in hexadecimal. Its bytes are in the order of the file, which
 * is big-endian only for s390x.
 */
const MACHINES: Readonly<Record<string, string>> = {
  '0300': '386',
  '3e00': 'amd64',
  '2800': 'arm',
  b700: 'arm64',
  f300: 'riscv64',
  '1500': 'ppc64le',
  '0016': 's390x',
  '0201': 'loong64',
  '0800': 'mips64le',
}
/** The position of e_machine, in hexadecimal digits (elf(5)). */
const E_MACHINE_OFFSET = 36

/** Other architectures that the host's CPU runs natively. */
const COMPATIBLE: Readonly<Record<string, readonly string[]>> = { amd64: ['386'] }

/**
 * The architectures for which the kernel starts an emulator. Entries without flag F do not count: their emulator is
 * looked up in the container's files, which do not have it.
 */
export function emulated(entries: readonly string[]): string[] {
  return entries.flatMap((text) => {
    const [, magic = ''] = /^magic ([0-9a-f]+)$/m.exec(text) ?? []
    const [, flags = ''] = /^flags: *(\w*)$/m.exec(text) ?? []
    const machine = MACHINES[magic.slice(E_MACHINE_OFFSET, E_MACHINE_OFFSET + 4)]
    return text.startsWith('enabled') && flags.includes('F') && magic.startsWith('7f454c46') && machine ? [machine] : []
  })
}

/**
 * The platforms whose programs can run here, the host's own first. Nothing is cached, since emulators can be registered
 * at any time.
 */
export async function runnablePlatforms(directory = BINFMT): Promise<readonly ImagePlatform[]> {
  const own = hostPlatform()
  const names = await readdir(directory).catch(() => []) // not mounted, so there are no emulators
  const entries = await Promise.all(
    names
      .filter((n) => n !== 'register' && n !== 'status')
      .map((n) => readFile(join(directory, n), 'utf8').catch(() => '')),
  )
  const others = new Set([...(COMPATIBLE[own.architecture] ?? []), ...emulated(entries)])
  others.delete(own.architecture)
  return [own, ...[...others].sort().map((architecture) => ({ os: own.os, architecture }))]
}

/** The architectures that this host runs besides its own. */
export async function emulatedArchitectures(): Promise<string[]> {
  // With systemd, reading the directory would load the kernel module on a host that has no use for it.
  const fileSystems = await readFile('/proc/filesystems', 'utf8').catch(() => '')
  if (!fileSystems.includes('binfmt_misc')) return []
  const [, ...others] = await runnablePlatforms()
  return others.map(({ architecture }) => architecture)
}
