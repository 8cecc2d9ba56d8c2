# Tables on a local Ringleader cluster. The provider contacts nothing but the endpoint.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

variable "endpoint" {
  type = string
}

# The second revision changes the tables in place.
variable "revised" {
  type    = bool
  default = false
}

provider "aws" {
  region                      = "us-east-1"
  access_key                  = "any"
  secret_key                  = "any"
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_region_validation      = true
  skip_requesting_account_id  = true

  endpoints {
    dynamodb = var.endpoint
    iam      = var.endpoint
    kms      = var.endpoint
    sts      = var.endpoint
  }
}

resource "aws_dynamodb_table" "orders" {
  name         = "terraform-orders"
  billing_mode = "PAY_PER_REQUEST"
  hash_key     = "customer"
  range_key    = "number"
  tags         = var.revised ? { team = "sales" } : { team = "shop", stage = "test" }

  dynamic "attribute" {
    for_each = { customer = "S", number = "N", price = "N", state = "S", day = "S" }
    content {
      name = attribute.key
      type = attribute.value
    }
  }

  local_secondary_index {
    name            = "by-price"
    range_key       = "price"
    projection_type = "KEYS_ONLY"
  }

  global_secondary_index {
    name               = "by-state-and-day"
    projection_type    = "INCLUDE"
    non_key_attributes = ["note"]

    dynamic "key_schema" {
      for_each = [["state", "HASH"], ["day", "HASH"], ["price", "RANGE"]]
      content {
        attribute_name = key_schema.value[0]
        key_type       = key_schema.value[1]
      }
    }
  }

  ttl {
    enabled        = true
    attribute_name = "until"
  }

  point_in_time_recovery {
    enabled                 = true
    recovery_period_in_days = var.revised ? 14 : 7
  }

  on_demand_throughput {
    max_read_request_units  = var.revised ? 200 : 100
    max_write_request_units = 50
  }

  warm_throughput {
    read_units_per_second  = 15000
    write_units_per_second = 5000
  }
}

resource "aws_dynamodb_table" "stock" {
  name           = "terraform-stock"
  hash_key       = "sku"
  read_capacity  = var.revised ? 10 : 5
  write_capacity = 5
  table_class    = "STANDARD_INFREQUENT_ACCESS"

  attribute {
    name = "sku"
    type = "S"
  }

  server_side_encryption {
    enabled = true
  }
}

resource "aws_dynamodb_resource_policy" "stock" {
  resource_arn = aws_dynamodb_table.stock.arn
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Deny"
      Principal = "*"
      Action    = var.revised ? "dynamodb:Query" : "dynamodb:Scan"
      Resource  = aws_dynamodb_table.stock.arn
    }]
  })
}
