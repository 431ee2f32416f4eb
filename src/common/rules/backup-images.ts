// How backups name the images of services. Managers and nodes both use this.
import { printable } from '../printable.js'

/** An image as a service names it, and the digest that this name stood for; "" if no node had the image. */
export interface NamedImage {
  readonly reference: string
  readonly digest: string
}

/** The mode of a backup of an image that came from a registry. */
export const PULLED_IMAGE = 'pulled-image'
/** The mode of a backup of any other image. */
export const LOCAL_IMAGE = 'local-image'

/** The digest in a reference; "" if it has none. */
export const digestIn = (reference: string): string => /@(sha256:[0-9a-f]{64})$/.exec(reference)?.[1] ?? ''

/** The image's name in the tags of snapshots. */
export const imageKey = ({ reference, digest }: NamedImage): string =>
  digest === '' || digestIn(reference) !== '' ? reference : `${reference}#${digest}`

export function parseImageKey(key: string): NamedImage {
  const [reference = '', digest = digestIn(reference)] = key.split('#')
  return { reference, digest }
}

/** The backup of an image, among `backups` (oldest first). Without a digest, it is the latest under that name. */
export function findImageBackup<T extends { readonly images: readonly string[] }>(
  backups: readonly T[],
  key: string,
): T | undefined {
  return backups.findLast(({ images: [own = ''] }) => own === key || own.startsWith(`${key}#`))
}

/** An image's name for messages. */
export const shownImage = ({ reference }: Pick<NamedImage, 'reference'>): string =>
  printable(reference.replace(/(sha256:[0-9a-f]{12})[0-9a-f]{52}$/, '$1'), 200)

/** How far a rebuild is with one image. */
export interface ImageRestore<Image extends NamedImage = NamedImage> {
  readonly image: Image
  /** `missing`: neither the target, this host nor a registry has it. `failed`: its backup could not be loaded. */
  readonly state: 'loading' | 'restored' | 'missing' | 'failed'
  readonly error?: string
}
