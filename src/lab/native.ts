import { loadNetNative, type NetNative } from '../overlay/native.js'

/** The addon's calls that labs use. A host that has only the package has neither ip nor nft. */
interface Native extends NetNative {
  /** `flags` are the MS_* of mount(2). */
  mount(options: { source: string; target: string; type: string; flags: number; data: string }): Promise<void>
  /** `flags` are the MNT_* of umount2(2). */
  umount(target: string, flags: number): Promise<void>
}

/** Loads the addon at the first call. */
export const native = (): Native => loadNetNative() as Native
