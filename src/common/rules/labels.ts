/** The labels of a service, container, volume or other object, by their keys. */
export type Labels = Readonly<Record<string, string>>

/** Labels that may be absent, as in the API's JSON and in a message that lacks its annotations. */
export type OptionalLabels = Labels | null | undefined
