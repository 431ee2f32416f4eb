import type { Service } from './model.js'

/** The names of the images that a service mounts. */
export const mountedImages = (s: Service): string[] =>
  (s.volumes ?? []).flatMap((v) => (v.type === 'image' && v.source ? [v.source] : []))

/** The value of the label by which a container is replaced when a mounted image changes; undefined without any. */
export const imageMountsLabel = (
  s: Service,
  imageIds: Readonly<Record<string, string | undefined>>,
): string | undefined =>
  (s.volumes ?? [])
    .flatMap((v) => (v.type === 'image' && imageIds[v.source!] ? [`${v.target}=${imageIds[v.source!]}`] : []))
    .sort()
    .join(',') || undefined
