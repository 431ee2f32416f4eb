import { type ImagePlatform, runnablePlatforms } from '../../runtime/index.js'

export { emulated, runnablePlatforms } from '../../runtime/index.js'

/** Explains why a command for this platform could not be started; "" if the platform is not the cause. */
export async function emulationHint({ os, architecture }: ImagePlatform): Promise<string> {
  if ((await runnablePlatforms()).some((p) => p.architecture === architecture)) return ''
  return `this host runs no programs for ${os}/${architecture}: install an emulator that binfmt_misc opens beforehand, as Debian's package qemu-user-static does, or build for another --platform\n`
}
