/** Reads "name:alias", "name", or the form that inspect shows, "/name:/container/alias". */
export function parseLink(link: string): { readonly reference: string; readonly alias: string } {
  const [reference = '', alias = reference] = normalizeLink(link).split(':')
  return { reference, alias }
}

/** Makes "name:alias" of "/name:/container/alias" and "name:/alias". */
export const normalizeLink = (link: string): string => link.replace(/^\//, '').replace(/:.*\//, ':')

/** The name by which the link makes the other container known. */
export const aliasOf = (link: string): string => parseLink(link).alias
