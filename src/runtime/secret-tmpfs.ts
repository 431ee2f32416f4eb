import type { MountRequest } from './native.js'

/** Flags of mount(2). */
const [MS_NOSUID, MS_NODEV, MS_NOEXEC] = [2, 4, 8]

/** mount(2) and umount2(2) from the addon. */
export interface MountCalls {
  mount(request: Required<MountRequest>): Promise<void>
  umount(target: string, flags: number): Promise<void>
}

/** Mounts a tmpfs for secrets. Swap is a disk too, so kernels from 6.4 on keep it in memory. */
export async function mountSecretTmpfs(
  calls: MountCalls,
  target: string,
  data: string,
  { allowsExec = false } = {},
): Promise<void> {
  const flags = MS_NOSUID | MS_NODEV | (allowsExec ? 0 : MS_NOEXEC)
  const request = { source: 'tmpfs', target, type: 'tmpfs', flags }
  try {
    await calls.mount({ ...request, data: `${data},noswap` })
  } catch (caught) {
    if ((caught as NodeJS.ErrnoException).code !== 'EINVAL') throw caught
    await calls.mount({ ...request, data })
  }
}
