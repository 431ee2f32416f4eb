// Compares the images of a repository by the platforms of a cluster (docs/internals/updates.md). Pure.

/** What a digest, usually that of an index, stands for on one architecture. */
export interface PlatformImage {
  readonly architecture: string
  /** The image's ID; "" if there is no image for the architecture. */
  readonly id: string
  /** The time at which the image was built, or 0 if that is unknown. */
  readonly createdMs: number
}

/** An image as a node describes it. */
export interface DescribedImage extends PlatformImage {
  /** The paths that it declares with VOLUME. Absent if there is no image. */
  readonly volumes?: readonly string[]
}

/** Whether two digests give each of these architectures the same image. False if one is not known, or no image exists. */
export function haveSameImages(
  a: readonly PlatformImage[],
  b: readonly PlatformImage[],
  architectures: readonly string[],
): boolean {
  const pairs = architectures.map((architecture) => [imageFor(a, architecture)?.id, imageFor(b, architecture)?.id])
  return pairs.some(([id]) => id) && pairs.every(([first, second]) => first !== undefined && first === second)
}

export const imageFor = (images: readonly PlatformImage[], architecture: string): PlatformImage | undefined =>
  images.find((image) => image.architecture === architecture)
