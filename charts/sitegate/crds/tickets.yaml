apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: tickets.sitegate.internal
spec:
  group: sitegate.internal
  scope: Cluster
  names: {kind: Ticket, plural: tickets, singular: ticket}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Holder, type: string, jsonPath: .status.holder}
        - {name: Token, type: string, jsonPath: .status.token}
        - {name: Here, type: boolean, jsonPath: .status.heldHere}
        - {name: Seen, type: date, jsonPath: .status.lastSeen}
        - {name: Valid-Until, type: string, jsonPath: .status.validUntil}
      schema:
        openAPIV3Schema:
          description: What this cluster's seat knows of a ticket. Changing or deleting the object has no effect; use the command sitegate.
          type: object
          properties:
            status:
              type: object
              properties:
                ticket: {type: string, description: The ticket's name in the formation.}
                holder: {type: string, description: The site that holds the ticket. Empty if none does.}
                token: {type: string, description: The token of the last lease.}
                heldHere: {type: boolean, description: Whether this cluster is the holder.}
                lastSeen: {type: string, format: date-time, description: When the seat last said so. It does every 20 s.}
                validUntil: {type: string, format: date-time, description: "After this time the seat is down, and the rest is stale."}
