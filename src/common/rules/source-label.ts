/** The volume label that names a version of the volume's source (docs/internals/project-data.md). */
export const SOURCE_LABEL = 'shoal.source'
/** The version of a path of which nothing was sent. Any contents satisfy it. */
export const NO_VERSION = '0000000000000000'

/** The name of the retired copies that have only the files that a deploy has replaced in a volume. */
export const formerFilesName = (volume: string): string => `${volume}.former`

export const isVersionId = (text: string): boolean => /^[0-9a-f]{16}$/.test(text)

/** Returns the version that a volume's labels name, or null. Earlier releases have left other values to users. */
export function labelledVersion(labels: Readonly<Record<string, string>>): string | null {
  const value = labels[SOURCE_LABEL] ?? ''
  return isVersionId(value) ? value : null
}
