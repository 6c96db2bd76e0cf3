//! The admin client's methods for ACLs.

use super::admin::{AdminClient, single_result};
use crate::core::AdminError;
use crate::core::admin::{CreateAcls, DeleteAcls, DescribeAcls, DescribeHostRules};
use headwater_security::acl::{Acl, AclFilter, HostRules};

impl AdminClient {
    /// Lists the ACLs that a filter selects, sorted by resource.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// The cluster has no authorizer, or the caller lacks DESCRIBE on the cluster.
    pub async fn describe_acls(&self, filter: AclFilter) -> Result<Vec<Acl>, AdminError> {
        single_result(self.run_built_in(DescribeAcls::from(filter)).await)
    }

    /// Finds out how the broker that lists the ACLs compares their hosts with a client's address.
    ///
    /// Cancel-safe: it changes nothing.
    ///
    /// # Errors
    /// No broker answers in time.
    pub async fn acl_host_rules(&self) -> Result<HostRules, AdminError> {
        single_result(self.run(DescribeHostRules).await)
    }

    /// Creates ACLs, and returns a result for each, in order. An ACL that already exists is not an error.
    ///
    /// If the future is dropped, the change may still take effect.
    ///
    /// ```no_run
    /// # async fn example(admin: headwater_client::AdminClient) -> Result<(), Box<dyn std::error::Error>> {
    /// use headwater_client::acl::{Acl, Operation, Resource, ResourceType};
    ///
    /// let orders = Resource::literal(ResourceType::Topic, "orders");
    /// for outcome in admin.create_acls(vec![Acl::allow("User:alice", Operation::Write, orders)?]).await {
    ///     outcome?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn create_acls(&self, acls: Vec<Acl>) -> Vec<Result<(), AdminError>> {
        self.run_built_in(CreateAcls::from(acls)).await.into_values().collect()
    }

    /// Deletes the ACLs that the filters match. Returns each filter's deleted ACLs, in the filters' order.
    ///
    /// If the future is dropped, the change may still take effect.
    pub async fn delete_acls(&self, filters: Vec<AclFilter>) -> Vec<Result<Vec<Acl>, AdminError>> {
        self.run_built_in(DeleteAcls::from(filters)).await.into_values().collect()
    }
}
