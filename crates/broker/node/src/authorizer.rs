//! Authorization rules supplied by a program that embeds the broker. They apply in addition to the cluster's ACLs.

use crate::context::RequestContext;

/// An operation on a resource, with Kafka's names (KIP-11 and successors).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Operation {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
}

impl Operation {
    /// The operation's number in authorized-operations bit fields and in ACLs.
    pub const fn code(self) -> u8 {
        match self {
            Operation::Read => 3,
            Operation::Write => 4,
            Operation::Create => 5,
            Operation::Delete => 6,
            Operation::Alter => 7,
            Operation::Describe => 8,
            Operation::ClusterAction => 9,
            Operation::DescribeConfigs => 10,
            Operation::AlterConfigs => 11,
            Operation::IdempotentWrite => 12,
        }
    }
}

/// The target of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster as a whole.
    Cluster,
    /// A topic by name.
    Topic(&'a str),
    /// A transactional id.
    TransactionalId(&'a str),
    /// A consumer group by id.
    Group(&'a str),
}

/// The verdict on one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operation is allowed.
    Allowed,
    /// The operation must fail with the resource's authorization error.
    Denied,
}

/// Decides whether to allow each operation of a request.
pub trait Authorizer: Send + Sync {
    /// Whether the client of `context` may perform `operation` on `resource`.
    fn authorize(
        &self,
        context: &RequestContext,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Verdict;

    /// Whether every verdict is `Allowed`. Otherwise each fetch asks about the idle topics of its session too.
    fn allows_all(&self) -> bool {
        false
    }
}

/// Allows everything, as Kafka does without an authorizer.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: &RequestContext, _: Operation, _: Resource<'_>) -> Verdict {
        Verdict::Allowed
    }

    fn allows_all(&self) -> bool {
        true
    }
}

/// The bit field of allowed operations that Metadata, DescribeCluster and others report.
pub fn authorized_operations(
    authorizer: &dyn Authorizer,
    context: &RequestContext,
    resource: Resource<'_>,
) -> i32 {
    supported_operations(resource)
        .iter()
        .filter(|operation| {
            authorizer.authorize(context, **operation, resource) == Verdict::Allowed
        })
        .fold(0, |bits, operation| bits | 1 << operation.code())
}

/// The ACL operations that apply to a resource type, as listed in Kafka's `AclEntry`.
const fn supported_operations(resource: Resource<'_>) -> &'static [Operation] {
    use Operation::*;
    match resource {
        Resource::Cluster => &[
            Create,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            Alter,
            Describe,
        ],
        Resource::Topic(_) => {
            &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs]
        }
        Resource::TransactionalId(_) => &[Describe, Write],
        Resource::Group(_) => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bit_fields_are_those_that_kafka_reports_without_an_authorizer() {
        let context = RequestContext::for_tests();
        let bits = |resource| authorized_operations(&AllowAll, &context, resource);
        assert_eq!(bits(Resource::Topic("t")), 3576, "as seen from Apache Kafka");
        assert_eq!(bits(Resource::Cluster), 8096);
    }
}
