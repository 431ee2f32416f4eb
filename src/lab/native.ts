import { loadNetNative, type NetNative } from '../overlay/native.js'

/** The addon's calls that labs use. A host that has only the package has neither ip nor nft. */
interface Native extends NetNative {
  /** `flags` are the MS_* of mount(2). */
  mount(options: { source: string; target: string; type: string; flags: number; data: string }): Promise<void>
  /** `flags` are the MNT_* of umount2(2). */
  umount(target: string, flags: number): Promise<void>
  /** Takes an exclusive flock(2) without waiting. It is released when the descriptor is closed. */
  tryLock(fd: number): boolean
  /** Stops the ext4 file system that `fd` is on, without a flush. @throws if it is not on a loop device */
  shutDownLoopFileSystem(fd: number): void
}

/** Loads the addon at the first call. */
export const native = (): Native => loadNetNative() as Native
