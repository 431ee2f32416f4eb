/** A field of a body that its route has not checked yet. Clients may spell the name in any case. */
export function bodyField(body: unknown, name: string): unknown {
  if (typeof body !== 'object' || body === null) return undefined
  const key = Object.keys(body).find((k) => k.toLowerCase() === name.toLowerCase())
  return key === undefined ? undefined : (body as Record<string, unknown>)[key]
}
