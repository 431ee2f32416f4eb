// The fields of request bodies in the Engine API's swagger file.

export interface Schema {
  readonly $ref?: string
  readonly type?: string
  readonly enum?: readonly unknown[]
  readonly allOf?: readonly Schema[]
  readonly items?: Schema
  readonly properties?: Readonly<Record<string, Schema>>
  readonly additionalProperties?: Schema | boolean
}
export interface Document {
  readonly definitions: Readonly<Record<string, Schema>>
  readonly paths: Record<
    string,
    Record<string, { readonly parameters?: readonly { name: string; in: string; schema?: Schema }[] }>
  >
}

/** The schema with its references and parts joined. */
export function resolved(doc: Document, schema: Schema): Schema {
  const parts = [...(schema.$ref ? [doc.definitions[schema.$ref.split('/').at(-1)!]!] : []), ...(schema.allOf ?? [])]
  const all = [...parts.map((part) => resolved(doc, part)), schema]
  return Object.assign({}, ...all, {
    $ref: '',
    allOf: [],
    properties: Object.assign({}, ...all.map((s) => s.properties)),
  })
}

/** Every field without fields of its own. "[]" in a path is an element of a list, and "*" one of a map. */
export function leaves(
  doc: Document,
  given: Schema,
  path: readonly string[],
): { path: readonly string[]; schema: Schema }[] {
  const schema = resolved(doc, given)
  const fields = Object.entries(schema.properties ?? {})
  if (fields.length > 0) return fields.flatMap(([name, field]) => leaves(doc, field, [...path, name]))
  const element = schema.items ?? schema.additionalProperties
  const hasFields = typeof element === 'object' && Object.keys(resolved(doc, element).properties ?? {}).length > 0
  if (hasFields) return leaves(doc, element, [...path, schema.items ? '[]' : '*'])
  return path.length > 0 ? [{ path, schema }] : []
}
